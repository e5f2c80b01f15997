"""A member of a consumer group with librdkafka. `kafka-members.ts` describes its lines."""

from confluent_kafka import Consumer, KafkaException, TopicPartition
from membership import HEARTBEAT_MS, read_membership, report

asked, leaving = read_membership()
topic = asked["topic"]
static = {} if asked.get("instanceId") is None else {"group.instance.id": asked["instanceId"]}
classic = {
    "session.timeout.ms": asked["sessionTimeoutMs"],
    "heartbeat.interval.ms": HEARTBEAT_MS,
    "partition.assignment.strategy": "cooperative-sticky" if asked["isCooperative"] else "range",
}
consumer = Consumer(
    {
        "bootstrap.servers": asked["servers"],
        "group.id": asked["group"],
        **({"group.protocol": "consumer"} if asked.get("isModern") else classic),
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        **static,
    }
)
# The next offset of each partition with processed records.
uncommitted = {}


def commit():
    offsets = [TopicPartition(topic, partition, offset) for partition, offset in uncommitted.items()]
    if len(offsets) == 0:
        return
    try:
        answered = consumer.commit(offsets=offsets, asynchronous=False)
    except KafkaException:
        # They are committed again with the next records, or before the partition is given back.
        return
    committed = [[each.partition, each.offset] for each in answered if each.error is None]
    for partition, _ in committed:
        del uncommitted[partition]
    report("committed", offsets=committed)


def assigned(_, partitions):
    report("assigned", partitions=[each.partition for each in partitions])


def revoked(_, partitions):
    commit()
    for each in partitions:
        uncommitted.pop(each.partition, None)
    report("revoked", partitions=[each.partition for each in partitions])


consumer.subscribe([topic], on_assign=assigned, on_revoke=revoked)
while not leaving.is_set():
    # An error is no record; the library itself retries.
    records = [each for each in consumer.consume(500, 0.1) if each.error() is None]
    if len(records) > 0:
        places = [[each.partition(), each.offset(), int(each.value())] for each in records]
        report("processed", records=places)
        for partition, offset, _ in places:
            uncommitted[partition] = offset + 1
    commit()
consumer.close()
