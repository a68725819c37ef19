"""One side of a test with the Python client 5.1.2; see ../README.md for the arguments and the lines."""
import os
import sys
import threading
import time

from rocketmq import (ClientConfiguration, ConsumeResult, Credentials, FilterExpression, Message, MessageListener,
                      Producer, PushConsumer, TransactionChecker, TransactionResolution)

TLS = "CA_FILE" in os.environ
lock = threading.Lock()


def say(*words):
    with lock:
        print(*words, flush=True)


def now():
    return int(time.time() * 1000)


def number(message):
    return int(message.body.decode().split(" ")[1])


def configuration():
    return ClientConfiguration(os.environ["ENDPOINTS"], Credentials(os.environ.get("ACCESS_KEY"), os.environ.get("SECRET_KEY")))


class Checker(TransactionChecker):
    def check(self, message):
        return TransactionResolution.COMMIT if number(message) % 2 == 0 else TransactionResolution.ROLLBACK


def send(producer, kind, topic, i):
    message = Message()
    message.topic, message.tag, message.keys = topic, f"t{i % 3}", f"k{i}"
    message.body = f"body {i}".encode()
    message.add_property("n", str(i))
    due = 0
    if kind == "fifo":
        message.message_group = f"g{i % 4}"
    if kind in ("delay", "recall"):
        # in seconds
        due = (int(time.time()) + 4) * 1000
        message.delivery_timestamp = due // 1000
    while True:
        begun = now()
        try:
            if kind == "transaction":
                transaction = producer.begin_transaction()
                producer.send(message, transaction)
                if i % 3 == 0:
                    transaction.commit()
                elif i % 3 == 1:
                    transaction.rollback()
            else:
                receipt = producer.send(message)
                if kind == "recall" and i % 2 == 1:
                    producer.recall_message(topic, receipt.recall_handle)
            say("sent", i, begun, now(), due)
            return
        except Exception as e:
            say("failed", i, now(), repr(e).replace("\n", " "))
            time.sleep(0.05)


def produce(kind, topic, count, pause):
    producer = Producer(configuration(), (topic,), checker=Checker(), tls_enable=TLS)
    producer.startup()
    say("ready")
    for i in range(int(count)):
        send(producer, kind, topic, i)
        time.sleep(int(pause) / 1000)
    say("end")
    return producer


class Listener(MessageListener):
    attempted = set()

    def consume(self, message):
        i = number(message)
        fails = i % 20 == 7 and i not in self.attempted
        self.attempted.add(i)
        say("got", i, message.tag, ",".join(message.keys), message.properties.get("n"), message.delivery_attempt, now(),
            "fails" if fails else "done")
        return ConsumeResult.FAILURE if fails else ConsumeResult.SUCCESS


def consume(topic, group):
    consumer = PushConsumer(configuration(), group, Listener(), {topic: FilterExpression()}, tls_enable=TLS)
    consumer.startup()
    say("ready")
    return consumer


client = {"produce": produce, "consume": consume}[sys.argv[1]](*sys.argv[2:])
sys.stdin.read()
client.shutdown()
