// The load that mqcompare puts on NATS JetStream through nats.go. Input and output are as Driver.java describes them. Each
// load has a new stream with three replicas in files. mqcompare bounds the waits.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"
)

const (
	replicas     = 3
	subjectCount = 9
	// Latencies are counted in steps of 1 %, by the logarithm of their nanoseconds.
	steps     = 3000
	stepsPerE = 100
	// The unit of times in /proc/PID/stat.
	tickMicros = 10_000
	patience   = 30 * time.Second
)

type load struct {
	addresses, servers    []string
	stream                string
	size, inFlight, batch int
	leadIn, measured      time.Duration
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var l load
		var addresses, servers string
		var leadInMs, measuredMs time.Duration
		must(fmt.Sscan(input.Text(), &addresses, &servers, &l.stream, &l.size, &l.inFlight, &l.batch, &leadInMs, &measuredMs))
		l.addresses, l.servers = strings.Split(addresses, ","), strings.Split(servers, ",")
		l.leadIn, l.measured = leadInMs*time.Millisecond, measuredMs*time.Millisecond
		l.stream = fmt.Sprint(l.stream, "-", time.Now().UnixNano())

		admin := connect(addresses)
		// The client talks to the stream's leader, so that no message takes a further hop.
		client := connect(l.addresses[l.createStream(admin)])
		report := l.run(client)
		client.Conn().Close()
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		check(admin.DeleteStream(ctx, l.stream))
		cancel()
		admin.Conn().Close()
		check(json.NewEncoder(os.Stdout).Encode(report))
	}
}

func connect(addresses string) jetstream.JetStream {
	return must(jetstream.New(must(nats.Connect(addresses)), jetstream.WithPublishAsyncMaxPending(1<<16)))
}

// startLimit is the longest wait for a stream.
const startLimit = 2 * time.Minute

// createStream waits until the servers have elected and all replicas are current. It returns the number of the leader.
func (l load) createStream(admin jetstream.JetStream) int {
	config := jetstream.StreamConfig{
		Name: l.stream, Subjects: []string{l.stream + ".*"}, Replicas: replicas, Storage: jetstream.FileStorage,
		AllowBatchPublish: l.batch > 1,
	}
	late := func(peer *jetstream.PeerInfo) bool { return !peer.Current }
	for end := time.Now().Add(startLimit); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		// Servers without a leader do not respond at all.
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		stream, err := admin.CreateStream(ctx, config)
		var info *jetstream.StreamInfo
		if err == nil {
			info, err = stream.Info(ctx)
		}
		cancel()
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
		} else if c := info.Cluster; c != nil && c.Leader != "" && len(c.Replicas) == replicas-1 && !slices.ContainsFunc(c.Replicas, late) {
			return must(strconv.Atoi(strings.TrimPrefix(c.Leader, "n")))
		}
	}
	panic("the stream has no leader with current replicas")
}

type counts struct {
	latencies            [steps]int
	acknowledged, failed int
}

type tally struct {
	lock sync.Mutex
	counts
}

func (t *tally) record(began time.Time, err error) {
	t.lock.Lock()
	defer t.lock.Unlock()
	if err == nil {
		t.latencies[int(math.Round(math.Log(float64(time.Since(began)+1))*stepsPerE))]++
		t.acknowledged++
	} else if t.failed++; t.failed == 1 {
		fmt.Fprintln(os.Stderr, err)
	}
}

// take returns the counts and begins again at zero.
func (t *tally) take() (taken counts) {
	t.lock.Lock()
	defer t.lock.Unlock()
	taken, t.counts = t.counts, counts{}
	return taken
}

func (c *counts) quantileMicros(share float64) int {
	step := 0
	for seen := c.latencies[0]; float64(seen) < share*float64(c.acknowledged); seen += c.latencies[step] {
		step++
	}
	return int(math.Round(math.Exp(float64(step)/stepsPerE) / 1000))
}

func (l load) run(client jetstream.JetStream) map[string]any {
	body := make([]byte, l.size)
	must(rand.Read(body))
	var subjects []string
	for number := range subjectCount {
		subjects = append(subjects, fmt.Sprint(l.stream, ".", number))
	}
	ctx, cancel := context.WithTimeout(context.Background(), l.leadIn+l.measured+patience)
	defer cancel()
	var results tally
	send, finish := l.sender(ctx, client, body, &results)
	sent := 0
	repeat := func(length time.Duration) {
		for end := time.Now().Add(length); time.Now().Before(end); sent++ {
			send(subjects[sent%subjectCount])
		}
	}
	repeat(l.leadIn)
	serversBefore, ownBefore, began := cpuMicros(l.servers...), cpuMicros("self"), time.Now()
	results.take()
	repeat(l.measured)
	measured, seconds := results.take(), time.Since(began).Seconds()
	serversCPU, ownCPU := cpuMicros(l.servers...)-serversBefore, cpuMicros("self")-ownBefore
	finish()
	if measured.acknowledged == 0 {
		check(errors.New("no message was acknowledged"))
	}
	messages, failures := float64(measured.acknowledged), map[string]int{}
	if failed := measured.failed + results.take().failed; failed > 0 {
		failures["failed sends"] = failed
	}
	return map[string]any{
		"mode": "produce", "seconds": seconds, "messages": measured.acknowledged, "messages_per_second": messages / seconds,
		"latency_us":             map[string]int{"p50": measured.quantileMicros(0.5), "p99": measured.quantileMicros(0.99)},
		"errors":                 failures,
		"servers":                map[string]float64{"cpu_us_per_message": serversCPU / messages},
		"own_cpu_us_per_message": ownCPU / messages,
	}
}

// sender returns a function that sends one message when there is room for it, and one that waits for the last responses.
func (l load) sender(ctx context.Context, client jetstream.JetStream, body []byte, results *tally) (func(string), func()) {
	switch {
	case l.batch > 1:
		// "Fast batch publishing" has one response for a batch.
		flow := jetstreamext.FastPublishFlowControl{Flow: uint16(l.batch), MaxOutstandingAcks: uint16(l.inFlight), AckTimeout: patience}
		publisher := must(jetstreamext.NewFastPublisher(client, flow))
		began, sent, acknowledged := make([]time.Time, 2*l.inFlight*l.batch), 0, 0
		return func(subject string) {
			began[sent%len(began)] = time.Now()
			sent++
			for upTo := int(must(publisher.Add(subject, body)).AckSequence); acknowledged < upTo; acknowledged++ {
				results.record(began[acknowledged%len(began)], nil)
			}
		}, func() { must(publisher.Close(ctx)) }
	case l.inFlight == 1:
		return func(subject string) {
			began := time.Now()
			_, err := client.Publish(ctx, subject, body)
			results.record(began, err)
		}, func() {}
	}
	type pending struct {
		response jetstream.PubAckFuture
		began    time.Time
	}
	window, waiting, ended := make(chan struct{}, l.inFlight), make(chan pending, l.inFlight), make(chan struct{})
	go func() {
		// A stream responds in order.
		for p := range waiting {
			select {
			case <-p.response.Ok():
				results.record(p.began, nil)
			case err := <-p.response.Err():
				results.record(p.began, err)
			case <-ctx.Done():
				results.record(p.began, ctx.Err())
			}
			<-window
		}
		close(ended)
	}()
	return func(subject string) {
		window <- struct{}{}
		began := time.Now()
		waiting <- pending{must(client.PublishAsync(subject, body)), began}
	}, func() { close(waiting); <-ended }
}

// cpuMicros is the user and system time of these processes.
func cpuMicros(pids ...string) (sum float64) {
	for _, pid := range pids {
		stat := string(must(os.ReadFile("/proc/" + pid + "/stat")))
		fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
		sum += float64(must(strconv.Atoi(fields[11]))+must(strconv.Atoi(fields[12]))) * tickMicros
	}
	return sum
}
