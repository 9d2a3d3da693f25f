"""Writes keys.json and rsa.key with PyJWT and cryptography: a key of each kind, its JSON Web Key, and a token.

rsa-tokens.txt gets a token of each other algorithm for RSA.
"""

import base64
import hashlib
import json

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

NOW = 1_800_000_000
CLAIMS = {
    "aud": ["kubernetes"],
    "exp": NOW + 600,
    "iat": NOW,
    "nbf": NOW,
    "iss": "https://login.example",
    "jti": "7",
    "sub": "system:serviceaccount:n:robot",
    "kubernetes.io": {"namespace": "n", "serviceaccount": {"name": "robot", "uid": "u1"}},
}
KEYS = {
    "RS256": rsa.generate_private_key(65537, 2048),
    "ES256": ec.generate_private_key(ec.SECP256R1()),
    "ES384": ec.generate_private_key(ec.SECP384R1()),
    "ES512": ec.generate_private_key(ec.SECP521R1()),
}


def record(algorithm, key):
    public = key.public_key()
    digest = hashlib.sha256(public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest()
    kid = base64.urlsafe_b64encode(digest).decode().rstrip("=")
    jwk = jwt.get_algorithm_by_name(algorithm).to_jwk(public, as_dict=True)
    jwk.pop("key_ops", None)
    return {
        "pem": public.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode(),
        "jwk": {**jwk, "use": "sig", "alg": algorithm, "kid": kid},
        "token": jwt.encode(CLAIMS, key, algorithm, {"kid": kid, "typ": None}),
    }


with open("keys.json", "w") as file:
    print(json.dumps([record(*one) for one in KEYS.items()], indent=1), file=file)
with open("rsa.key", "wb") as file:
    # PKCS #1, as kubeadm writes sa.key.
    file.write(KEYS["RS256"].private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()))
with open("rsa-tokens.txt", "w") as file:
    for algorithm in ("RS384", "RS512", "PS256", "PS384", "PS512"):
        print(record(algorithm, KEYS["RS256"])["token"], file=file)
