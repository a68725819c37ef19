//go:build tls

package main

import (
	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// v2.1.2 has no WithTls, so ../secured-clients builds this file with a later version. The option changes a setting that
// all clients of the process share, so one unused producer enables TLS for every scenario.
func init() {
	_, err := rocketmq.NewProducer(producer.WithTls(true), producer.WithNameServer(namesrv()), producer.WithInstanceName(instance()))
	check(err == nil, "new producer: %v", err)
}
