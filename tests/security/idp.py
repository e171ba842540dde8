"""An OAuth identity provider on loopback: JWKS, client_credentials and key rotation."""

import base64
import json
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

PACKAGE = "org.apache.kafka.common.security.oauthbearer"
LOGIN_MODULE = f"{PACKAGE}.OAuthBearerLoginModule required"


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def openssl(*arguments, data=b""):
    command = ["openssl", *arguments]
    return subprocess.run(command, input=data, check=True, capture_output=True).stdout


class Idp:
    """A context manager. `clients` maps client ids, which become subjects, to their secrets."""

    audience = "kontiki"

    def __init__(self, directory, clients):
        self.directory = Path(directory)
        self.clients = clients
        self.lifetime = 3600
        self.is_down = False
        self.keys = []
        self._generation = 0

    def __enter__(self):
        self.directory.mkdir(parents=True, exist_ok=True)
        self.rotate()
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.idp = self
        self.issuer = f"http://127.0.0.1:{self._server.server_port}"
        self.jwks_url, self.token_url = f"{self.issuer}/jwks", f"{self.issuer}/token"
        urls = f"{self.jwks_url},{self.token_url}"
        self.java_options = [f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={urls}"]
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._server.server_close()

    def rotate(self, keep_old=False):
        """Publishes a new key, and signs with it from now on."""
        self._generation += 1
        kid = f"key-{self._generation}"
        modulus = openssl("rsa", "-in", self._key(kid), "-noout", "-modulus").decode()
        modulus = encode(bytes.fromhex(modulus.partition("=")[2]))
        key = {"kty": "RSA", "use": "sig", "alg": "RS256", "kid": kid, "n": modulus, "e": "AQAB"}
        self.keys = [*self.keys, key] if keep_old else [key]

    def token(self, sub, lifetime=3600, forged=False, **claims):
        """A forged token names the current key, but is signed with another."""
        now, kid = int(time.time()), self.keys[-1]["kid"]
        times = {"iat": now, "exp": now + lifetime}
        claims = {"sub": sub, "iss": self.issuer, "aud": self.audience} | times | claims
        header = {"alg": "RS256", "typ": "JWT", "kid": kid}
        signed = ".".join(encode(json.dumps(part).encode()) for part in (header, claims))
        key = self._key("unpublished" if forged else kid)
        return f"{signed}.{encode(openssl('dgst', '-sha256', '-sign', key, data=signed.encode()))}"

    def jaas(self, client):
        return f'{LOGIN_MODULE} clientId="{client}" clientSecret="{self.clients[client]}";'

    def server_properties(self, listener):
        prefix = f"listener.name.{listener.lower()}.oauthbearer"
        handler = f"{PACKAGE}.OAuthBearerValidatorCallbackHandler"
        return {
            f"{prefix}.sasl.jaas.config": f"{LOGIN_MODULE};",
            f"{prefix}.sasl.server.callback.handler.class": handler,
            "sasl.oauthbearer.jwks.endpoint.url": self.jwks_url,
            "sasl.oauthbearer.expected.issuer": self.issuer,
            "sasl.oauthbearer.expected.audience": self.audience,
        }

    def client_properties(self, client):
        return {
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.login.callback.handler.class": f"{PACKAGE}.OAuthBearerLoginCallbackHandler",
            "sasl.oauthbearer.token.endpoint.url": self.token_url,
            "sasl.jaas.config": self.jaas(client),
        }

    def _key(self, name):
        path = self.directory / f"{name}.pem"
        if not path.exists():
            openssl("genrsa", "-out", path, "2048")
        return path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path != "/jwks":
            return self.answer(404, {})
        return self.answer(200, {"keys": self.server.idp.keys})

    def do_POST(self):
        idp = self.server.idp
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        client, secret = form.get("client_id"), form.get("client_secret", "")
        if basic := self.headers.get("Authorization"):
            client, _, secret = base64.b64decode(basic.split()[1]).decode().partition(":")
        if self.path != "/token" or form.get("grant_type") != "client_credentials":
            return self.answer(400, {"error": "unsupported_grant_type"})
        if idp.clients.get(client) != secret:
            return self.answer(401, {"error": "invalid_client"})
        token = {"access_token": idp.token(client, idp.lifetime), "token_type": "Bearer"}
        return self.answer(200, token | {"expires_in": idp.lifetime})

    def answer(self, status, document):
        if self.server.idp.is_down:
            status, document = 503, {}
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
