package main

import (
	"bytes"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func runFranz(servers, name string) {
	ctx := context.Background()
	topic := name + "-orders"
	seeds := kgo.SeedBrokers(servers)
	client := must(kgo.NewClient(seeds))
	defer client.Close()
	admin := kadm.NewClient(client)
	// A client keeps the list of topics for some seconds, so each list has a new client.
	topics := func() []string {
		fresh := must(kadm.NewOptClient(seeds))
		defer fresh.Close()
		return must(fresh.ListTopics(ctx)).Names()
	}

	report("topics", topics()...)
	must(admin.CreateTopic(ctx, -1, -1, nil, topic))
	report("topics after create", topics()...)

	for _, value := range values {
		fail(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	}

	consumer := must(kgo.NewClient(seeds, kgo.ConsumerGroup(name), kgo.ConsumeTopics(topic)))
	report("read", readFranz(ctx, consumer)...)
	group := must(admin.DescribeGroups(ctx, name))[name]
	report("group", group.State, fmt.Sprint(len(group.Members)))
	fail(consumer.CommitUncommittedOffsets(ctx))
	consumer.Close()
	committed, _ := must(admin.FetchOffsets(ctx, name)).Lookup(topic, 0)
	report("committed", fmt.Sprint(committed.At))

	fail(admin.CommitAllOffsets(ctx, name, must(admin.ListStartOffsets(ctx, topic)).Offsets()))
	consumer = must(kgo.NewClient(
		seeds,
		kgo.ConsumerGroup(name),
		kgo.ConsumeRegex(),
		kgo.ConsumeTopics("^"+name+"-ord.*"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
	))
	report("read again", readFranz(ctx, consumer)...)
	consumer.Close()

	must(admin.DeleteTopic(ctx, topic))
	report("topics after delete", topics()...)
	transformFranz(ctx, seeds, name+"-upper")
}

func transformFranz(ctx context.Context, seeds kgo.Opt, name string) {
	committed := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	session := must(kgo.NewGroupTransactSession(
		seeds,
		committed,
		kgo.TransactionalID(name),
		kgo.ConsumerGroup(name),
		kgo.ConsumeTopics(existing),
	))
	defer session.Close()
	for range values {
		fetches := session.PollRecords(ctx, 1)
		fail(fetches.Err())
		record := fetches.Records()[0]
		fail(session.Begin())
		fail(session.ProduceSync(ctx, &kgo.Record{Topic: name, Value: bytes.ToUpper(record.Value)}).FirstErr())
		must(session.End(ctx, string(record.Value) == "second"))
		// After an abort, the session would read the record again.
		next := kgo.EpochOffset{Epoch: -1, Offset: record.Offset + 1}
		session.Client().SetOffsets(map[string]map[int32]kgo.EpochOffset{existing: {0: next}})
	}
	consumer := must(kgo.NewClient(seeds, committed, kgo.ConsumeTopics(name)))
	defer consumer.Close()
	fetches := consumer.PollRecords(ctx, 1)
	fail(fetches.Err())
	report("read committed", string(fetches.Records()[0].Value))
}

func readFranz(ctx context.Context, consumer *kgo.Client) (read []string) {
	for len(read) < len(values) {
		fetches := consumer.PollFetches(ctx)
		fail(fetches.Err())
		for _, record := range fetches.Records() {
			read = append(read, string(record.Value))
		}
	}
	return read
}
