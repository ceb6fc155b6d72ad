// A test client that uses franz-go. See ../README.md for the command line.
package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var (
	flags     = flag.NewFlagSet("client", flag.ExitOnError)
	bootstrap = flags.String("bootstrap", "", "")
	topic     = flags.String("topic", "", "")
	codec     = flags.String("codec", "none", "")
	file      = flags.String("file", "", "")
	group     = flags.String("group", "", "")
	rate      = flags.Int("rate", 0, "")
)

func connect(options ...kgo.Opt) (*kgo.Client, error) {
	if user := os.Getenv("CLIENT_USER"); user != "" {
		authority, err := os.ReadFile(os.Getenv("CLIENT_CA"))
		if err != nil {
			return nil, err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(authority)
		login := scram.Auth{User: user, Pass: os.Getenv("CLIENT_PASSWORD")}
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(login.AsSha512Mechanism()))
	}
	return kgo.NewClient(append(options, kgo.SeedBrokers(*bootstrap))...)
}

func produce() error {
	codecs := map[string]kgo.CompressionCodec{
		"none":   kgo.NoCompression(),
		"gzip":   kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(),
		"lz4":    kgo.Lz4Compression(),
		"zstd":   kgo.ZstdCompression(),
	}
	client, err := connect(
		kgo.DefaultProduceTopic(*topic),
		kgo.ProducerBatchCompression(codecs[*codec]),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ProducerLinger(20*time.Millisecond),
		kgo.RecordDeliveryTimeout(60*time.Second),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	input, err := os.Open(*file)
	if err != nil {
		return err
	}
	defer input.Close()
	var mutex sync.Mutex
	var failed error
	lines := bufio.NewScanner(input)
	lines.Buffer(make([]byte, 1<<20), 64<<20)
	count := 0
	for lines.Scan() {
		key, value, _ := bytes.Cut(bytes.Clone(lines.Bytes()), []byte{'\t'})
		client.Produce(context.Background(), &kgo.Record{Key: key, Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				mutex.Lock()
				failed = err
				mutex.Unlock()
			}
		})
		count++
	}
	if err := lines.Err(); err != nil {
		return err
	}
	if err := client.Flush(context.Background()); err != nil {
		return err
	}
	mutex.Lock()
	defer mutex.Unlock()
	if failed == nil {
		fmt.Println("SENT", count)
	}
	return failed
}

func consume() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	client, err := connect(
		kgo.ConsumerGroup(*group),
		kgo.ConsumeTopics(strings.Split(*topic, ",")...),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.AutoCommitMarks(),
		kgo.AutoCommitInterval(500*time.Millisecond),
		kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(500*time.Millisecond),
		kgo.BlockRebalanceOnPoll(),
	)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(os.Stdout)
	for ctx.Err() == nil {
		fetches := client.PollRecords(ctx, 100)
		for _, failure := range fetches.Errors() {
			if !errors.Is(failure.Err, context.Canceled) {
				return fmt.Errorf("%s-%d: %w", failure.Topic, failure.Partition, failure.Err)
			}
		}
		fetches.EachRecord(func(r *kgo.Record) {
			fmt.Fprintf(out, "REC\t%s\t%d\t%d\t%s\t%x\n", r.Topic, r.Partition, r.Offset, r.Key, sha1.Sum(r.Value))
		})
		if err := out.Flush(); err != nil {
			return err
		}
		client.MarkCommitRecords(fetches.Records()...)
		if *rate > 0 {
			time.Sleep(time.Second * time.Duration(fetches.NumRecords()) / time.Duration(*rate))
		}
		client.AllowRebalance()
	}
	if err := client.CommitMarkedOffsets(context.Background()); err != nil {
		return err
	}
	client.Close()
	return nil
}

func transact() error {
	ctx := context.Background()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(*bootstrap),
		kgo.DefaultProduceTopic(*topic),
		kgo.TransactionalID(*group),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)
	for lines := bufio.NewScanner(os.Stdin); err == nil && lines.Scan(); {
		switch words := strings.Fields(lines.Text()); words[0] {
		case "begin":
			err = client.BeginTransaction()
		case "send":
			partition, _ := strconv.Atoi(words[1])
			key := []byte(words[2])
			err = client.ProduceSync(ctx, &kgo.Record{Partition: int32(partition), Key: key, Value: key}).FirstErr()
		case "commit":
			err = client.EndTransaction(ctx, kgo.TryCommit)
		case "abort":
			err = client.EndTransaction(ctx, kgo.TryAbort)
		default:
			err = fmt.Errorf("unknown command %q", words[0])
		}
		if err == nil {
			fmt.Println("OK")
		}
	}
	return err
}

func main() {
	if err := flags.Parse(os.Args[2:]); err != nil {
		log.Fatal(err)
	}
	run := map[string]func() error{"produce": produce, "consume": consume, "transact": transact}[os.Args[1]]
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
