// The loads that ranking.py describes, with franz-go.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const partitions, steadyProducers, records, recordBytes = 3, 100, 300, 20_000

var ctx = context.Background()

// batchBytes sums the batches that a client has written or read.
type batchBytes struct{ atomic.Int64 }

func (sum *batchBytes) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, batch kgo.ProduceBatchMetrics) {
	sum.Add(int64(batch.CompressedBytes))
}

func (sum *batchBytes) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, batch kgo.FetchBatchMetrics) {
	sum.Add(int64(batch.CompressedBytes))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	seeds := kgo.SeedBrokers(strings.Split(os.Args[2], ",")...)
	client, err := kgo.NewClient(append(options, seeds, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	check(err)
	return client
}

// record has a value that the default compression halves.
func record(topic string, turn, size int) *kgo.Record {
	value := make([]byte, size)
	rand.Read(value[:size/2])
	return &kgo.Record{Topic: topic, Partition: int32(turn % partitions), Value: value}
}

func steady() {
	var producers []*kgo.Client
	for n := range steadyProducers {
		producers = append(producers, connect(kgo.ClientID(fmt.Sprintf("steady-%d-app", n))))
	}
	for turn := 0; ; turn++ {
		producers[turn%steadyProducers].Produce(ctx, record("events", turn, 100), nil)
		time.Sleep(30 * time.Millisecond)
	}
}

func wasteful() {
	for turn := 0; ; turn++ {
		producer := connect()
		check(producer.ProduceSync(ctx, record("events", turn, 100)).FirstErr())
		producer.Close()
		time.Sleep(200 * time.Millisecond)
	}
}

func bytes() {
	var written, read batchBytes
	writer := connect(kgo.ClientID("writer"), kgo.WithHooks(&written))
	defer writer.Close()
	for turn := range records {
		check(writer.ProduceSync(ctx, record("bytes", turn, recordBytes)).FirstErr())
	}
	reader := connect(kgo.ClientID("reader"), kgo.WithHooks(&read), kgo.ConsumeTopics("bytes"))
	defer reader.Close()
	for count := 0; count < records; {
		fetches := reader.PollFetches(ctx)
		check(fetches.Err())
		count += fetches.NumRecords()
	}
	fmt.Println(written.Load(), read.Load())
}

func main() {
	map[string]func(){"steady": steady, "wasteful": wasteful, "bytes": bytes}[os.Args[1]]()
}
