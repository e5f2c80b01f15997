"""Produces or consumes as fast as it can, with default settings. `quotas.prove.ts` describes its output."""

import sys
import threading
import time

from confluent_kafka import Consumer, Producer

role, servers, topic, name = sys.argv[1:]
settings = {"bootstrap.servers": servers, "client.id": name}
total = 0


def say(line):
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def count(error, message):
    global total
    if error is None:
        total += len(message.value())
    else:
        say(f"error {error}")


def report():
    while True:
        say(f"bytes {total}")
        time.sleep(0.1)


threading.Thread(target=report, daemon=True).start()
if role == "produce":
    producer = Producer(settings)
    while True:
        try:
            producer.produce(topic, bytes(1000), on_delivery=count)
            producer.poll(0)
        except BufferError:
            producer.poll(0.1)
else:
    consumer = Consumer({**settings, "group.id": name, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic], on_assign=lambda *_: say("assigned"))
    while True:
        message = consumer.poll(0.1)
        if message is not None:
            count(message.error(), message)
