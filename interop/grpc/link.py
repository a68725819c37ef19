"""A TCP relay that can stall the responses of a server, like a lossy link."""
import contextlib
import socket
import threading


class Link:
    def __init__(self, server: str) -> None:
        host, port = server.rsplit(":", 1)
        self.server = (host, int(port))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.passes_responses = threading.Event()
        self.passes_responses.set()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client, server = self.listener.accept()[0], socket.create_connection(self.server)
            for direction in (client, server, False), (server, client, True):
                threading.Thread(target=self.copy, args=direction, daemon=True).start()

    def copy(self, source: socket.socket, target: socket.socket, is_response: bool) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if is_response:
                    self.passes_responses.wait()
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
