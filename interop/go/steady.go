package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// steady sends THREADS RATE TOPIC RUN until the process is ended, and prints a line for each send as the Java program of that name does:
//
//	A START END BROKER NUMBER    acknowledged with SEND_OK; times in microseconds since 1970
//	F START END NUMBER WHY       anything else
//
// The producer has the client's own defaults. A message that failed is sent again with its number.
func steady(a []string) error {
	if len(a) != 4 {
		return fmt.Errorf("usage: steady THREADS RATE TOPIC RUN")
	}
	threads, err1 := strconv.Atoi(a[0])
	rate, err2 := strconv.ParseFloat(a[1], 64)
	run, err3 := strconv.ParseUint(a[3], 10, 64)
	if err1 != nil || err2 != nil || err3 != nil || threads < 1 || rate <= 0 {
		return fmt.Errorf("not numbers: %v", a)
	}
	p, err := rocketmq.NewProducer(producer.WithNameServer(namesrv()), producer.WithGroupName("steady-go-producer"), producer.WithCredentials(user()))
	if err != nil {
		return err
	}
	if err := p.Start(); err != nil {
		return err
	}
	var next atomic.Uint64
	pause := time.Duration(float64(time.Second) * float64(threads) / rate)
	for i := 0; i < threads; i++ {
		go func() {
			for due := time.Now(); ; due = due.Add(pause) {
				time.Sleep(time.Until(due))
				// What an outage held up is not sent in a burst.
				if late := time.Now().Add(-100 * time.Millisecond); due.Before(late) {
					due = late
				}
				number := next.Add(1) - 1
				for !attempt(p, a[2], run, number) {
					time.Sleep(50 * time.Millisecond)
				}
			}
		}()
	}
	select {}
}

func attempt(p rocketmq.Producer, topic string, run, number uint64) bool {
	body := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, run), number)
	start := time.Now().UnixMicro()
	r, err := p.SendSync(context.Background(), primitive.NewMessage(topic, body))
	end := time.Now().UnixMicro()
	if err == nil && r.Status == primitive.SendOK {
		fmt.Fprintf(os.Stdout, "A %d %d %s %d\n", start, end, r.MessageQueue.BrokerName, number)
		return true
	}
	why := "no SEND_OK"
	if err != nil {
		why = strings.SplitN(err.Error(), "\n", 2)[0]
	}
	fmt.Fprintf(os.Stdout, "F %d %d %d %s\n", start, end, number, why)
	return false
}
