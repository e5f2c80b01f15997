"""A first program with confluent-kafka. `kafka-clients-first.system.ts` describes its steps."""

import sys

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

VALUES = ["first", "second", "third"]

servers, name = sys.argv[1:]
topic = f"{name}-orders"
settings = {"bootstrap.servers": servers}


def read(consumer):
    values = []
    while len(values) < len(VALUES):
        message = consumer.poll()
        if message.error():
            raise KafkaException(message.error())
        values.append(message.value().decode())
    return values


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
