"""Answers the requests that `kafka-clients.ts` describes, with librdkafka."""

import threading
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from requests_of_test import PATIENCE_S, answer_all, from_base64, to_base64

IN_FLIGHT = 64
# The time between two records, which leaves processor time for the servers.
PAUSE_S = 0.002


def producer_of(request, **settings):
    return Producer(
        {
            "bootstrap.servers": request["servers"],
            "compression.type": request.get("codec", "none"),
            "enable.idempotence": request.get("idempotent", True),
            "acks": "all",
            **settings,
        }
    )


def consumer_of(request):
    return Consumer(
        {
            "bootstrap.servers": request["servers"],
            "auto.offset.reset": request.get("reset", "error"),
            "enable.auto.commit": False,
            # Required by the library, though there is no group.
            "group.id": "unused",
        }
    )


def assign(consumer, request):
    topic = request["topic"]
    consumer.assign([TopicPartition(topic, at, offset) for at, offset in enumerate(request["from"])])


def produce(request):
    records, places = request["records"], {}

    def sent(at):
        def done(error, message):
            places[at] = str(error) if error else [message.partition(), message.offset()]

        return done

    producer = producer_of(request, **{"linger.ms": 50, "partitioner": "murmur2_random"})
    for at, record in enumerate(records):
        partition = {} if record["partition"] is None else {"partition": record["partition"]}
        producer.produce(
            request["topic"],
            key=from_base64(record["key"]),
            value=from_base64(record["value"]),
            headers=[(each["name"], from_base64(each["value"])) for each in record["headers"]],
            timestamp=record["time"] or 0,
            on_delivery=sent(at),
            **partition,
        )
    producer.flush(PATIENCE_S)
    for place in places.values():
        if isinstance(place, str):
            raise RuntimeError(place)
    return {"places": [places[at] for at in range(len(records))]}


def next_message(consumer, seconds):
    """None if there is none, or if the library itself retries after the error."""
    message = consumer.poll(seconds)
    if message is None or message.error() is None:
        return message
    if message.error().code() == KafkaError._AUTO_OFFSET_RESET:
        raise KafkaException(message.error())
    return None


def read(request):
    consumer, records = consumer_of(request), []
    assign(consumer, request)
    end = time.monotonic() + PATIENCE_S
    try:
        while len(records) < request["count"]:
            if time.monotonic() > end:
                raise RuntimeError(f"only {len(records)} records arrived")
            message = next_message(consumer, 1)
            if message is None:
                continue
            headers = message.headers() or []
            records.append(
                {
                    "partition": message.partition(),
                    "offset": message.offset(),
                    "time": message.timestamp()[1],
                    "key": to_base64(message.key()),
                    "value": to_base64(message.value()),
                    "headers": [{"name": name, "value": to_base64(value)} for name, value in headers],
                }
            )
    finally:
        consumer.close()
    return {"records": records}


def offsets_at(request):
    consumer = consumer_of(request)
    offsets = []
    for ms in request["times"]:
        [found] = consumer.offsets_for_times([TopicPartition(request["topic"], 0, ms)], PATIENCE_S)
        offsets.append(found.offset)
    consumer.close()
    return {"offsets": offsets}


class Load:
    """Sends numbers to all partitions in turn, and reads them, until `stop`."""

    def __init__(self, request):
        self.request = request
        self.acknowledged, self.failed, self.read = [], [], []
        self.error = None
        self.changed = threading.Condition()
        self.is_stopping = False
        self.rest_s = 0
        self.writing = threading.Thread(target=self.guard, args=[self.write], daemon=True)
        self.following = threading.Thread(target=self.guard, args=[self.follow], daemon=True)
        self.writing.start()
        self.following.start()

    def guard(self, work):
        try:
            work()
        except Exception as error:
            self.error = error

    def write(self):
        # Small batches, so that several are in flight when the leader is killed.
        producer = producer_of(self.request, **{"batch.num.messages": 5, "linger.ms": 0})
        partitions, number = len(self.request["from"]), 0
        while not self.is_stopping:
            while len(producer) >= IN_FLIGHT:
                producer.poll(1)
            producer.produce(
                self.request["topic"],
                value=str(number).encode(),
                partition=number % partitions,
                on_delivery=self.delivered,
            )
            producer.poll(PAUSE_S)
            time.sleep(self.rest_s)
            number += 1
        producer.flush(2 * PATIENCE_S)

    def delivered(self, error, message):
        number = int(message.value())
        if error:
            self.failed.append(f"{number}: {error}")
            return
        with self.changed:
            self.acknowledged.append([message.partition(), message.offset(), number])
            self.changed.notify_all()

    def follow(self):
        consumer, end = consumer_of(self.request), None
        assign(consumer, self.request)
        missing = None
        while True:
            message = next_message(consumer, 0.1)
            if message is not None:
                place = [message.partition(), message.offset()]
                self.read.append([*place, int(message.value())])
                if missing is not None:
                    missing -= {tuple(place)}
            if self.writing.is_alive():
                continue
            if missing is None:
                end = time.monotonic() + PATIENCE_S
                missing = {(partition, offset) for partition, offset, _ in self.acknowledged}
                missing -= {(partition, offset) for partition, offset, _ in self.read}
            if len(missing) == 0:
                break
            if time.monotonic() > end:
                raise RuntimeError(f"the consumer does not get {len(missing)} records")
        consumer.close()

    def progress(self, count):
        """Answers after `count` further acknowledgements."""
        with self.changed:
            wanted = len(self.acknowledged) + count
            if not self.changed.wait_for(lambda: len(self.acknowledged) >= wanted, PATIENCE_S):
                raise RuntimeError(f"no more records are acknowledged: {self.failed} {self.error}")
            return {"acknowledged": len(self.acknowledged)}

    def stop(self):
        self.is_stopping = True
        self.writing.join(2 * PATIENCE_S)
        self.following.join(2 * PATIENCE_S)
        if self.error is not None:
            raise self.error
        return {"acknowledged": self.acknowledged, "failed": self.failed, "read": self.read}


loads = []


def load(request):
    loads.append(Load(request))
    return {}


def throttle(request):
    """Adds a pause after each record of the load."""
    loads[-1].rest_s = request["restMs"] / 1000
    return {}


answer_all(
    {
        "produce": produce,
        "read": read,
        "offsetsAt": offsets_at,
        "load": load,
        "throttle": throttle,
        "progress": lambda request: loads[-1].progress(request["count"]),
        "stop": lambda request: loads[-1].stop(),
    }
)
