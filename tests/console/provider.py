"""An OpenID Connect provider with a login page, whose behavior a test can change. The user ann is always logged in there."""

import hashlib
import http.server
import json
import pathlib
import time
import urllib.parse
import uuid
from collections.abc import Callable
from typing import Any

from tests.s3 import provider


class LoginProvider(provider.Provider):
    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(directory)
        self.RequestHandlerClass = Handler
        # The authorization request behind each code and token.
        self.requests: dict[str, dict[str, str]] = {}
        # The key is created now, because on a busy machine that takes longer than the console waits for a response.
        self.key("first")
        self.reset()

    def reset(self) -> None:
        self.is_down, self.id_token_seconds = False, 600
        self.claims: dict[str, Any] = {"groups": ["staff", "operators"]}
        # The claims that only UserInfo returns. If this is set, the ID token has no groups.
        self.user_info: dict[str, Any] | None = None
        self.user_info_status = 200
        self.advertised_scopes, self.rejected_scope = ["openid", "profile", "email"], ""
        self.has_groups: Callable[[dict[str, str]], bool] = lambda _request: True
        self.is_offline: Callable[[dict[str, str]], bool] = lambda _request: True
        self.refresh_has_id_token: Callable[[dict[str, str]], bool] = lambda _form: True
        self.refresh_seconds, self.refreshes = 0, 0

    def discovery(self) -> dict[str, object]:
        pages = {f"{name}_endpoint": f"{self.issuer}/{name}" for name in ("authorization", "token", "userinfo", "end_session")}
        return {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys", "scopes_supported": self.advertised_scopes} | pages

    def authorize(self, request: dict[str, str]) -> dict[str, str]:
        """The query of the redirect."""
        if self.rejected_scope in request["scope"].split():
            return {"state": request["state"], "error": "invalid_scope"}
        return {"state": request["state"], "code": self.issue(request)}

    def issue(self, request: dict[str, str]) -> str:
        self.requests[token := uuid.uuid4().hex] = request
        return token

    def grant(self, form: dict[str, str]) -> dict[str, object]:
        """Handles a token request. Each code and each refresh token works only once."""
        if not (request := self.requests.pop(form.get("code") or form["refresh_token"], None)):
            return {"error": "invalid_grant"}
        if not set(form.get("scope", "").split()) <= set(request["scope"].split()):
            return {"error": "invalid_scope"}
        if is_refresh := "refresh_token" in form:
            self.refreshes += 1
            time.sleep(self.refresh_seconds)
        access_token = self.issue(request)
        tokens = {"access_token": access_token, "expires_in": self.id_token_seconds}
        if self.is_offline(request):
            tokens["refresh_token"] = self.issue(request)
        if not is_refresh or self.refresh_has_id_token(form):
            tokens["id_token"] = self.id_token(request, access_token)
        return tokens

    def id_token(self, request: dict[str, str], access_token: str) -> str:
        claims = {"iss": self.issuer, "sub": "ann", "aud": "storage", "nonce": request["nonce"], "exp": int(time.time()) + self.id_token_seconds}
        claims |= {"at_hash": provider.encoded(hashlib.sha256(access_token.encode()).digest()[:16])} | self.claims
        if self.user_info is not None or not self.has_groups(request):
            del claims["groups"]
        text = f"{provider.encoded({'alg': 'RS256', 'kid': 'first'})}.{provider.encoded(claims)}"
        return f"{text}.{provider.encoded(provider.openssl('dgst', '-sha256', '-sign', self.key('first'), given=text.encode()))}"


class Handler(http.server.BaseHTTPRequestHandler):
    server: LoginProvider

    def respond(self, status: int, body: object, **headers: str) -> None:
        self.send_response_only(503 if self.server.is_down else status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_GET(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query))
        match url.path.rsplit("/", 1)[1]:
            case "openid-configuration":
                self.respond(200, self.server.discovery())
            case "keys":
                self.respond(200, self.server.keys())
            case "authorization":
                self.respond(302, {}, Location=f"{query['redirect_uri']}?{urllib.parse.urlencode(self.server.authorize(query))}")
            case "userinfo":
                is_known = self.headers.get("Authorization", "").removeprefix("Bearer ") in self.server.requests
                self.respond(self.server.user_info_status if is_known else 401, {"sub": "ann"} | (self.server.user_info or {}))
            case _:
                self.respond(200, query)

    def do_POST(self) -> None:
        form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        tokens = {} if self.server.is_down else self.server.grant(form)
        self.respond(400 if "error" in tokens else 200, tokens)

    def log_message(self, *_: object) -> None:
        pass
