package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func main() {
	ctx := context.Background()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ConsumerGroup("copy"),
		kgo.ConsumeTopics("orders"),
		// Like a long-running client, it soon has visited each broker and closed those first connections.
		kgo.ConnIdleTimeout(time.Second),
	)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		for _, record := range fetches.Records() {
			fmt.Println(string(record.Value))
			copied := &kgo.Record{Topic: "copies", Value: record.Value}
			if err := client.ProduceSync(ctx, copied).FirstErr(); err != nil {
				log.Fatal(err)
			}
			for _, broker := range client.DiscoveredBrokers() {
				broker.Request(ctx, kmsg.NewPtrMetadataRequest())
			}
		}
	}
}
