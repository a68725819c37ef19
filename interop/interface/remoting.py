"""A client of RocketMQ's protocol that stays connected, so that commands about clients have one to show."""

import json
import queue
import socket
import struct
import threading
from contextlib import suppress
from typing import Any

RESPONSE, ONEWAY = 1, 2
VERSION = 475

# What a consumer replies when a broker asks for its state (307), or lets it consume a message (309).
REPLIES = {
    307: {
        "properties": {"PROP_CONSUME_TYPE": "CONSUME_PASSIVELY", "PROP_CONSUMEORDERLY": "false"},
        "subscriptionSet": [{"topic": "orders", "subString": "*"}],
    },
    309: {"consumeResult": "CR_SUCCESS", "autoCommit": True, "spentTimeMills": 7},
}


class Client:
    def __init__(self, port: int, timeout: float) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.timeout = timeout
        self.writing = threading.Lock()
        self.codes: queue.Queue[int] = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()

    def request(self, code: int, fields: str, body: str) -> int:
        """`fields` is `name=value,…`. Returns the code of the response."""
        header = dict(field.split("=", 1) for field in fields.split(",") if field)
        self.write({"code": code, "flag": 0, "opaque": 0, "extFields": header}, body)
        try:
            return self.codes.get(timeout=self.timeout)
        except queue.Empty:
            raise TimeoutError("no response") from None

    def write(self, header: dict[str, Any], body: str) -> None:
        head = json.dumps(header | {"language": "JAVA", "version": VERSION}).encode()
        frame = struct.pack(">I", len(head)) + head + body.encode()
        with self.writing:
            self.socket.sendall(struct.pack(">I", len(frame)) + frame)

    def read(self) -> None:
        with suppress(OSError), self.socket, self.socket.makefile("rb") as stream:
            while length := stream.read(4):
                frame = stream.read(int.from_bytes(length))
                header = json.loads(frame[4 : 4 + int.from_bytes(frame[1:4])])
                if header["flag"] & RESPONSE:
                    self.codes.put(header["code"])
                elif not header["flag"] & ONEWAY:
                    body = json.dumps(REPLIES.get(header["code"], {}))
                    self.write({"code": 0, "flag": RESPONSE, "opaque": header["opaque"]}, body)
