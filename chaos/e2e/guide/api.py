"""A client of the Kubernetes API on Python's own TLS, which verifies as strictly as Python 3.13 does by default."""

import base64
import http.client
import json
import re
import ssl
import tempfile
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from machines import ADMIN_KUBECONFIG, VIRTUAL_IP, Fault, Machine

API_PORT = 6443
STORE_PORT = 2379


@dataclass(frozen=True)
class Api:
    """The authorities that a client trusts, and its certificate with the key, as PEM; or its token."""

    authorities: str
    identity: str = ""
    token: str = ""
    port: int = API_PORT

    @staticmethod
    def of_admin(master: Machine) -> "Api":
        text = master.path(ADMIN_KUBECONFIG).read_text()

        def field(name: str) -> str:
            found = re.search(rf'{name}-data"?: *"?([A-Za-z0-9+/=]+)', text)
            if not found:
                raise Fault(f"{ADMIN_KUBECONFIG} of {master} has no {name}-data")
            return base64.b64decode(found[1]).decode()

        return Api(field("certificate-authority"), field("client-certificate") + field("client-key"))

    @cached_property
    def context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cadata=self.authorities)
        context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
        if self.identity:
            with tempfile.NamedTemporaryFile("w") as file:
                file.write(self.identity)
                file.flush()
                context.load_cert_chain(file.name)
        return context

    def ask(self, path: str, body: object = None, at: str = VIRTUAL_IP, within_s: float = 5) -> tuple[int, str]:
        """A GET, or with a body a POST, on a new connection. Returns the code and the text, or raises `OSError`."""
        connection = http.client.HTTPSConnection(at, self.port, timeout=within_s, context=self.context)
        headers = {"Content-Type": "application/json"}
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        try:
            connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        except http.client.HTTPException as error:
            raise OSError(repr(error)) from error
        finally:
            connection.close()

    def text(self, path: str, at: str = VIRTUAL_IP) -> str:
        code, text = self.ask(path, at=at)
        if code != 200:
            raise Fault(f"{at} answers {code} to {path}: {text}")
        return text

    def get(self, path: str, at: str = VIRTUAL_IP) -> Any:
        return json.loads(self.text(path, at))

    def is_refused(self, at: str) -> bool:
        """Whether a master refuses this identity. It is asked what every user whom it knows may ask."""
        review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
        try:
            if self.port == STORE_PORT:
                code, text = self.ask("/v3/kv/range", {"key": "AA=="}, at)
            else:
                code, text = self.ask("/apis/authentication.k8s.io/v1/selfsubjectreviews", review, at)
        except ssl.SSLError as error:
            if "ALERT" not in str(error):
                raise
            return True
        if code not in (200, 201, 401, 403):
            raise Fault(f"{at} answers {code}: {text}")
        return code >= 400

    def metric(self, name: str, at: str) -> float:
        found = re.search(rf"^{name}(?:{{.*}})? (\S+)$", self.text("/metrics", at), re.MULTILINE)
        if not found:
            raise Fault(f"{at} has no metric {name}")
        return float(found[1])

    def ready_nodes(self) -> set[str]:
        def is_ready(node: Any) -> bool:
            return any(c["type"] == "Ready" and c["status"] == "True" for c in node["status"].get("conditions", []))

        return {node["metadata"]["name"] for node in self.get("/api/v1/nodes")["items"] if is_ready(node)}
