// Answers the requests that `kafka-clients.ts` describes, with franz-go.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const patience = 60 * time.Second

type header struct {
	Name  string `json:"name"`
	Value []byte `json:"value"`
}

type record struct {
	Partition *int32   `json:"partition"`
	Offset    int64    `json:"offset"`
	Time      *int64   `json:"time"`
	Key       []byte   `json:"key"`
	Value     []byte   `json:"value"`
	Headers   []header `json:"headers"`
}

type request struct {
	Do         string   `json:"do"`
	Servers    string   `json:"servers"`
	Topic      string   `json:"topic"`
	Codec      string   `json:"codec"`
	Idempotent *bool    `json:"idempotent"`
	Records    []record `json:"records"`
	From       []int64  `json:"from"`
	Reset      string   `json:"reset"`
	Count      int      `json:"count"`
	Bytes      int      `json:"bytes"`
}

func main() {
	lines := bufio.NewReader(os.Stdin)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		var asked request
		var answer any
		if err = json.Unmarshal(line, &asked); err == nil {
			answer, err = answerTo(asked)
		}
		if err != nil {
			answer = map[string]string{"error": err.Error()}
		}
		text, err := json.Marshal(answer)
		if err != nil {
			panic(err)
		}
		fmt.Println(string(text))
	}
}

func answerTo(asked request) (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	switch asked.Do {
	case "produce":
		return produce(ctx, asked)
	case "read":
		return read(ctx, asked)
	case "burst":
		return burst(asked)
	}
	return nil, fmt.Errorf("unknown request %q", asked.Do)
}

func codecOf(name string) kgo.CompressionCodec {
	switch name {
	case "gzip":
		return kgo.GzipCompression()
	case "snappy":
		return kgo.SnappyCompression()
	case "lz4":
		return kgo.Lz4Compression()
	case "zstd":
		return kgo.ZstdCompression()
	}
	return kgo.NoCompression()
}

// Uses the partition of a record that has one, and its key otherwise.
func partitioner() kgo.Partitioner {
	keyed := kgo.StickyKeyPartitioner(nil)
	return kgo.BasicConsistentPartitioner(func(topic string) func(*kgo.Record, int) int {
		byKey := keyed.ForTopic(topic)
		return func(sent *kgo.Record, count int) int {
			if sent.Partition >= 0 {
				return int(sent.Partition)
			}
			return byKey.Partition(sent, count)
		}
	})
}

func produce(ctx context.Context, asked request) (any, error) {
	options := []kgo.Opt{
		kgo.SeedBrokers(asked.Servers),
		kgo.ProducerBatchCompression(codecOf(asked.Codec)),
		kgo.RecordPartitioner(partitioner()),
		kgo.ProducerLinger(50 * time.Millisecond),
		// Otherwise it asks for an unknown topic every five seconds.
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.UnknownTopicRetries(1),
		kgo.AllowAutoTopicCreation(),
	}
	if asked.Idempotent != nil && !*asked.Idempotent {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	var sent []*kgo.Record
	for _, each := range asked.Records {
		one := &kgo.Record{Topic: asked.Topic, Partition: -1, Key: each.Key, Value: each.Value}
		if each.Partition != nil {
			one.Partition = *each.Partition
		}
		if each.Time != nil {
			one.Timestamp = time.UnixMilli(*each.Time)
		}
		for _, more := range each.Headers {
			one.Headers = append(one.Headers, kgo.RecordHeader{Key: more.Name, Value: more.Value})
		}
		sent = append(sent, one)
	}
	// The results are in the order of the answers.
	if err := client.ProduceSync(ctx, sent...).FirstErr(); err != nil {
		return nil, err
	}
	places := [][2]int64{}
	for _, one := range sent {
		places = append(places, [2]int64{int64(one.Partition), one.Offset})
	}
	return map[string]any{"places": places}, nil
}

// Sends records that cannot be compressed, all at once and with the client's defaults.
func burst(asked request) (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*patience)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(asked.Servers, ",")...))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	sent := make([]*kgo.Record, asked.Count)
	for at := range sent {
		value := make([]byte, asked.Bytes)
		rand.Read(value)
		sent[at] = &kgo.Record{Topic: asked.Topic, Key: []byte(strconv.Itoa(at)), Value: value}
	}
	if err := client.ProduceSync(ctx, sent...).FirstErr(); err != nil {
		return nil, err
	}
	next := map[int32]int64{}
	for at, one := range sent {
		if one.Offset < next[one.Partition] {
			return nil, fmt.Errorf("record %d is stored before an earlier one", at)
		}
		next[one.Partition] = one.Offset + 1
	}
	return map[string]any{}, nil
}

func read(ctx context.Context, asked request) (any, error) {
	partitions := map[int32]kgo.Offset{}
	for at, offset := range asked.From {
		partitions[int32(at)] = kgo.NewOffset().At(offset)
	}
	reset := kgo.NoResetOffset()
	switch asked.Reset {
	case "earliest":
		reset = kgo.NewOffset().AtStart()
	case "latest":
		reset = kgo.NewOffset().AtEnd()
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(asked.Servers),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{asked.Topic: partitions}),
		kgo.ConsumeResetOffset(reset),
	)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	records := []record{}
	for len(records) < asked.Count {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, fmt.Errorf("after %d records: %w", len(records), err)
		}
		fetches.EachRecord(func(each *kgo.Record) {
			time := each.Timestamp.UnixMilli()
			one := record{&each.Partition, each.Offset, &time, each.Key, each.Value, []header{}}
			for _, more := range each.Headers {
				one.Headers = append(one.Headers, header{more.Key, more.Value})
			}
			records = append(records, one)
		})
	}
	return map[string]any{"records": records}, nil
}
