// Command load generates load for etcd, for the dragonboat server, for Redis servers and for Skerry.
//
// It reads one JSON request per line from stdin and writes one JSON result per line to stdout, as described
// in bench/support/load/protocol.ts. It exits when stdin ends.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"runtime/debug"
	"strings"
)

type request struct {
	Operation                  string
	Callers, Keys, ValueBytes  int
	Pipeline                   int
	SettleSeconds, Seconds     float64
	Rate, AttemptMs, LockTtlMs float64
}

// generator runs requests against one system. The operation "fill" writes every key once.
type generator interface {
	run(request) (*recorder, error)
}

func main() {
	system := flag.String("system", "", "etcd, dragonboat, redis, redis-cluster, skerry (its Go client) or skerry-gateway")
	addresses := flag.String("addresses", "", "the addresses of the servers, separated by commas")
	keyspace := flag.String("keyspace", "default", "the keyspace, for skerry")
	flag.Parse()
	debug.SetGCPercent(400)
	g, err := connect(*system, strings.Split(*addresses, ","), *keyspace)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var r request
		if err := input.Decode(&r); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		recorded, err := g.run(r)
		if err != nil {
			log.Fatal(err)
		}
		if err := output.Encode(recorded.result()); err != nil {
			log.Fatal(err)
		}
	}
}

func connect(system string, addresses []string, keyspace string) (generator, error) {
	switch system {
	case "etcd":
		return connectEtcd(addresses)
	case "dragonboat":
		return connectDragonboat(addresses)
	case "redis", "redis-cluster":
		return &redis{address: addresses[0], isCluster: system == "redis-cluster"}, nil
	case "skerry":
		return connectSkerry(addresses, keyspace)
	case "skerry-gateway":
		return connectSkerryGateway(addresses)
	}
	return nil, fmt.Errorf("-system must be etcd, dragonboat, redis, redis-cluster, skerry or skerry-gateway, not %q", system)
}
