package main

import (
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
