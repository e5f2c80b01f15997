package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	last := len(os.Args) - 1
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Args[last], ",")...),
		kgo.ConsumerGroup(os.Args[1]),
		kgo.ClientID(os.Args[1]),
		kgo.ConsumeTopics("orders"),
	}
	for _, setting := range os.Args[2:last] {
		rack, isRack := strings.CutPrefix(setting, "Rack=")
		if !isRack {
			log.Fatalf("unknown setting %s", setting)
		}
		options = append(options, kgo.Rack(rack))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		for _, record := range fetches.Records() {
			fmt.Println(string(record.Value))
		}
	}
}
