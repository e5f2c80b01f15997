package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

// kafka-go cannot name a rack in a Fetch request, so this program has no settings.
func main() {
	dialer := &kafka.Dialer{ClientID: os.Args[1], Timeout: 10 * time.Second, DualStack: true}
	servers := strings.Split(os.Args[2], ",")
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: servers, GroupID: os.Args[1], Topic: "orders", Dialer: dialer})
	ctx := context.Background()
	for {
		record, err := reader.FetchMessage(ctx)
		if err != nil {
			log.Print(err)
			continue
		}
		fmt.Println(string(record.Value))
		if err := reader.CommitMessages(ctx, record); err != nil {
			log.Print(err)
		}
	}
}
