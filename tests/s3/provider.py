"""A small OpenID Connect provider in this process."""

import base64
import http.server
import json
import subprocess
import threading
import time


def encoded(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).decode().rstrip("=")


def openssl(*words, given=b""):
    return subprocess.run(["openssl", *words], input=given, capture_output=True, check=True).stdout


class Provider(http.server.ThreadingHTTPServer):
    def __init__(self, directory, host="127.0.0.1", port=0, path="realm"):
        super().__init__(("127.0.0.1", port), Handler)
        self.directory, self.published, self.is_down = directory, ["first"], False
        self.name = f"{host}:{self.server_port}/{path}"
        self.issuer = f"http://{self.name}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def key(self, name):
        if not (file := self.directory / name).exists():
            openssl("genrsa", "-out", file, "2048")
        return file

    def keys(self):
        moduli = {name: openssl("rsa", "-in", self.key(name), "-noout", "-modulus").decode().split("=")[1] for name in self.published}
        return {"keys": [{"kty": "RSA", "kid": name, "e": "AQAB", "n": encoded(bytes.fromhex(it))} for name, it in moduli.items()]}

    def token(self, key="first", header=None, **claims):
        usual = {"iss": self.issuer, "sub": "ann", "aud": "storage", "groups": ["staff"], "exp": int(time.time()) + 600}
        text = f"{encoded({'alg': 'RS256', 'kid': key} | (header or {}))}.{encoded(usual | claims)}"
        return f"{text}.{encoded(openssl('dgst', '-sha256', '-sign', self.key(key), given=text.encode()))}"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        issuer = self.server.issuer
        body = self.server.keys() if self.path.endswith("/keys") else {"issuer": issuer, "jwks_uri": f"{issuer}/keys"}
        self.send_response(503 if self.server.is_down else 200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass
