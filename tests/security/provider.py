#!/usr/bin/env python3
"""An identity provider on loopback, for librdkafka's tests 0126 and 0142. It checks no secret and no signature.

  provider.py PORT KEY.pem [SECONDS]      signs tokens that last so long with this RSA key

/keys has the public key, /token gives a token, and /expired one that has expired.
"""

import base64
import http.server
import json
import subprocess
import sys
import time
from urllib.parse import parse_qs, urlsplit


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def key_set(key, key_id):
    """The JWKS of an RSA key."""
    modulus = subprocess.check_output(["openssl", "rsa", "-in", key, "-noout", "-modulus"], text=True).partition("=")[2]
    return {"keys": [{"kty": "RSA", "kid": key_id, "e": "AQAB", "n": encoded(bytes.fromhex(modulus))}]}


def token(key, key_id, seconds, audience="ottla"):
    now = int(time.time())
    claims = {"iss": "idp", "aud": audience, "sub": "dora", "client_id": "dora", "exp": now + seconds}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": key_id}, claims))
    signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", key], input=signed.encode())
    return f"{signed}.{encoded(signature)}"


class Provider(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        """Azure's metadata service gives tokens this way."""
        self.answer({"api-version", "resource", "client_id"} <= set(parse_qs(urlsplit(self.path).query)))

    def do_POST(self):
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        headers = [json.loads(base64.urlsafe_b64decode(it.partition(".")[0] + "==")) for it in form.get("assertion", [])]
        self.answer(form.get("scope") != ["invalid_scope"] and all(it["alg"] == "RS256" for it in headers))

    def answer(self, is_valid):
        key, seconds = sys.argv[2], int((sys.argv[3:] or [3600])[0])
        path, status = urlsplit(self.path).path, 200
        if path == "/keys":
            body = key_set(key, "1")
        elif is_valid and path in ("/token", "/expired"):
            body = {"access_token": token(key, "1", seconds if path == "/token" else -3600)}
        else:
            status, body = 400, {"error": "invalid_request"}
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", len(text := json.dumps(body).encode()))
        self.end_headers()
        self.wfile.write(text)


if __name__ == "__main__":
    http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Provider).serve_forever()
