"""An OpenID Connect provider without a server: its public key, and a token that it has signed with RS256."""

import base64
import functools
import hashlib
import json
import time

HOST, AUDIENCE, SUBJECT = "id.example.com", "storage", "job"
ISSUER = f"https://{HOST}"
# The key guards nothing, so two well-known primes save generating one.
P, Q, EXPONENT = 2**1279 - 1, 2**2203 - 1, 65537
KEY_BYTES = ((P * Q).bit_length() + 7) // 8
# RFC 8017, section 9.2.
SHA256_DIGEST_INFO = bytes.fromhex("3031300d060960864801650304020105000420")


def _encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def key_set() -> str:
    return json.dumps({"keys": [{"kty": "RSA", "kid": "only", "n": _encode((P * Q).to_bytes(KEY_BYTES)), "e": _encode(EXPONENT.to_bytes(3))}]})


@functools.cache
def token(more: str = "{}") -> str:
    """A signed token. `more` is a JSON object with further claims."""
    claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": SUBJECT, "exp": int(time.time()) + 86_400} | json.loads(more)
    signed = ".".join(_encode(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "only"}, claims))
    padded = b"\0\1" + (b"\0" + SHA256_DIGEST_INFO + hashlib.sha256(signed.encode()).digest()).rjust(KEY_BYTES - 2, b"\xff")
    signature = pow(int.from_bytes(padded), pow(EXPONENT, -1, (P - 1) * (Q - 1)), P * Q)
    return f"{signed}.{_encode(signature.to_bytes(KEY_BYTES))}"
