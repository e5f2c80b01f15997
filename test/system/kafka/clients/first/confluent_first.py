"""A first program with confluent-kafka. `kafka-clients-first.system.ts` describes its steps."""

import sys

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

VALUES = ["first", "second", "third"]

servers, name = sys.argv[1:]
topic = f"{name}-orders"
settings = {"bootstrap.servers": servers}


def receive(consumer):
    message = consumer.poll()
    if message.error():
        raise KafkaException(message.error())
    return message


def read(consumer):
    return [receive(consumer).value().decode() for _ in VALUES]


admin = AdminClient(settings)
print("topics:", *admin.list_topics().topics)
admin.create_topics([NewTopic(topic)])[topic].result()
print("topics after create:", *admin.list_topics().topics)

producer = Producer(settings)
for value in VALUES:
    producer.produce(topic, value)
producer.flush()

consumer = Consumer({**settings, "group.id": name, "auto.offset.reset": "earliest"})
consumer.subscribe([topic])
print("read:", *read(consumer))
group = admin.describe_consumer_groups([name])[name].result()
print("group:", group.state.name.capitalize(), len(group.members))
consumer.close()
committed = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(name)])[name].result()
print("committed:", *(each.offset for each in committed.topic_partitions))

[listed] = admin.list_offsets({TopicPartition(topic, 0): OffsetSpec.earliest()}).values()
earliest = TopicPartition(topic, 0, listed.result().offset)
admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(name, [earliest])])[name].result()
consumer = Consumer({**settings, "group.id": name})
consumer.subscribe([f"^{name}-ord.*"])
print("read again:", *read(consumer))
consumer.close()

admin.delete_topics([topic])[topic].result()
print("topics after delete:", *admin.list_topics().topics)

upper = f"{name}-upper"
reading = {**settings, "auto.offset.reset": "earliest", "enable.auto.commit": False}
producer = Producer({**settings, "transactional.id": upper})
producer.init_transactions()
consumer = Consumer({**reading, "group.id": upper})
consumer.subscribe(["existing"])
for _ in VALUES:
    message = receive(consumer)
    producer.begin_transaction()
    producer.produce(upper, message.value().upper())
    producer.flush()
    after = TopicPartition(message.topic(), 0, message.offset() + 1)
    producer.send_offsets_to_transaction([after], consumer.consumer_group_metadata())
    if message.value() == b"second":
        producer.commit_transaction()
    else:
        producer.abort_transaction()
consumer.close()
consumer = Consumer({**reading, "group.id": f"{upper}-reader"})
consumer.subscribe([upper])
print("read committed:", receive(consumer).value().decode())
consumer.close()
