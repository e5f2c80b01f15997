"""A first program with aiokafka. `kafka-clients-first.system.ts` describes its steps."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic

VALUES = ["first", "second", "third"]


async def read(consumer):
    return [(await consumer.getone()).value.decode() for _ in VALUES]


async def transform(servers, name):
    settings = {
        "bootstrap_servers": servers,
        "auto_offset_reset": "earliest",
        "enable_auto_commit": False,
        "isolation_level": "read_committed",
    }
    async with (
        AIOKafkaProducer(bootstrap_servers=servers, transactional_id=name) as producer,
        AIOKafkaConsumer("existing", **settings, group_id=name) as consumer,
    ):
        for _ in VALUES:
            record = await consumer.getone()
            await producer.begin_transaction()
            await producer.send_and_wait(name, record.value.upper())
            await producer.send_offsets_to_transaction({TopicPartition(record.topic, 0): record.offset + 1}, name)
            await (producer.commit_transaction() if record.value == b"second" else producer.abort_transaction())
    async with AIOKafkaConsumer(name, **settings) as consumer:
        print("read committed:", (await consumer.getone()).value.decode())


async def main(servers, name):
    topic = f"{name}-orders"
    partition = TopicPartition(topic, 0)
    member = {"bootstrap_servers": servers, "group_id": name}

    admin = AIOKafkaAdminClient(bootstrap_servers=servers)
    await admin.start()
    print("topics:", *await admin.list_topics())
    await admin.create_topics([NewTopic(topic, num_partitions=1, replication_factor=1)])
    print("topics after create:", *await admin.list_topics())

    async with AIOKafkaProducer(bootstrap_servers=servers) as producer:
        for value in VALUES:
            await producer.send_and_wait(topic, value.encode())

    async with AIOKafkaConsumer(topic, **member, auto_offset_reset="earliest") as consumer:
        print("read:", *await read(consumer))
        [response] = await admin.describe_consumer_groups([name])
        [group] = response.to_object()["groups"]
        print("group:", group["state"], len(group["members"]))
    committed = await admin.list_consumer_group_offsets(name)
    print("committed:", committed[partition].offset)

    # The admin client cannot change offsets, so a consumer commits them without joining the group.
    async with AIOKafkaConsumer(**member, enable_auto_commit=False) as consumer:
        consumer.assign([partition])
        await consumer.commit(await consumer.beginning_offsets([partition]))
    async with AIOKafkaConsumer(**member) as consumer:
        consumer.subscribe(pattern=f"^{name}-ord.*")
        print("read again:", *await read(consumer))

    await admin.delete_topics([topic])
    print("topics after delete:", *await admin.list_topics())
    await admin.close()
    await transform(servers, f"{name}-upper")


asyncio.run(main(*sys.argv[1:]))
