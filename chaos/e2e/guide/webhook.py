"""An admission webhook that refuses everything. It runs in a pod, with its certificate in /tls."""

import json
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Refuser(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        uid = review.pop("request")["uid"]
        review["response"] = {"uid": uid, "allowed": False, "status": {"message": "the webhook has answered"}}
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        # Without a length, the body ends with the connection, which Python closes without TLS's close_notify.
        # Release 0.2.0 refuses such a response.
        if "--without-length" not in sys.argv:
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("/tls/tls.crt", "/tls/tls.key")
    server = ThreadingHTTPServer(("", 8443), Refuser)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    print("the webhook listens", flush=True)
    server.serve_forever()
