// Run with `kontiki dev --apply ../topics.yaml -- go test -count 1`.
package orders

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func kontiki(t *testing.T, line string) string {
	t.Helper()
	output, err := exec.Command("kontiki", strings.Fields(line)...).CombinedOutput()
	if err != nil {
		t.Fatalf("kontiki %s: %v: %s", line, err, output)
	}
	return string(output)
}

func TestLostAcknowledgementWritesNoDuplicate(t *testing.T) {
	kontiki(t, "dev fault lose-ack --topic orders --times 1")

	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	order := &kgo.Record{Topic: "orders", Value: []byte("order-1")}
	if err := client.ProduceSync(context.Background(), order).FirstErr(); err != nil {
		t.Fatal(err)
	}

	if orders := kontiki(t, "consume orders --until-end"); orders != "order-1\n" {
		t.Fatalf("the topic has %q", orders)
	}
}
