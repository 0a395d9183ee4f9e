"""A server's management controller, with as much of Redfish as fence_redfish uses."""
import http.server
import json
import socket
import ssl
import threading

SYSTEM = "/redfish/v1/Systems/1"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer({
            "/redfish/v1": {"Systems": {"@odata.id": "/redfish/v1/Systems"}},
            "/redfish/v1/Systems": {"Members": [{"@odata.id": SYSTEM}]},
            SYSTEM: {"PowerState": "On" if self.server.machine.has_power else "Off",
                     "Actions": {"#ComputerSystem.Reset": {"target": f"{SYSTEM}/Reset"}}},
        }[self.path.rstrip("/")])

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        assert request == {"ResetType": "ForceOff"}, request
        self.server.machine.switch_off()
        self.answer({})

    def answer(self, document):
        body = json.dumps(document).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Controller(http.server.ThreadingHTTPServer):
    """Serves `machine`, which has `has_power` and switch_off(), until shutdown()."""

    def __init__(self, address, machine, certificate, key):
        super().__init__((address, 443), Handler)
        self.machine = machine
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        # A client that is switched off in its handshake must not block the accepting thread.
        self.socket = context.wrap_socket(self.socket, server_side=True,
                                          do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_bind(self):
        """Without HTTPServer's look-up of the address's name, for which there is no resolver."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)
