// Writes a JSON value to Skerry and reads it back, with gRPC over TLS. See docs/grpc.md.
package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"regexp"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	pb "example/gen/skerry/v1"
)

const (
	jsonTag     = 1
	attemptsMax = 20
	timeout     = 10 * time.Second
)

// Skerry reports the outcome in the response. The gRPC status describes only the transport.
type response interface{ GetError() *pb.Error }

func check(r response) error {
	if r.GetError() != nil {
		return errors.New(r.GetError().Message)
	}
	return nil
}

// These errors mean that the request was not applied, and that it can succeed later or at another store.
func isRetryable(r response) bool {
	switch r.GetError().GetDetail().(type) {
	case *pb.Error_NotLeader, *pb.Error_ShardNotFound, *pb.Error_KeyNotInShard, *pb.Error_StoreNotMatch,
		*pb.Error_ServerIsBusy, *pb.Error_KeyLocked:
		return true
	}
	return false
}

var hashTag = regexp.MustCompile(`^[^{]*\{([^}]+)\}`)

// encodeKey returns the key by which shards are divided (docs/internals/protocol.md, "Keys").
func encodeKey(partitioning pb.Partitioning, key []byte) []byte {
	if partitioning != pb.Partitioning_PARTITIONING_HASH {
		return key
	}
	hashed := key
	if match := hashTag.FindSubmatch(key); match != nil {
		hashed = match[1]
	}
	var crc uint16
	for _, b := range hashed {
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ (crc>>15)*0x1021
		}
	}
	token := crc<<2 | crc>>14
	return append([]byte{byte(token >> 8), byte(token)}, key...)
}

type client struct {
	credentials credentials.TransportCredentials
	connections map[string]*grpc.ClientConn
	members     []string
	clusterID   uint64
	keyspace    *pb.Keyspace
}

// call makes one call to the server at an address.
func call[R response](c *client, address string, send func(context.Context, *grpc.ClientConn) (R, error)) (r R, err error) {
	connection := c.connections[address]
	if connection == nil {
		if connection, err = grpc.NewClient(address, grpc.WithTransportCredentials(c.credentials)); err != nil {
			return r, err
		}
		c.connections[address] = connection
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return send(ctx, connection)
}

func callPlacement[R response](c *client, send func(context.Context, pb.PlacementClient) (R, error)) (r R, err error) {
	for _, member := range c.members {
		r, err = call(c, member, func(ctx context.Context, connection *grpc.ClientConn) (R, error) {
			return send(ctx, pb.NewPlacementClient(connection))
		})
		if err == nil {
			return r, check(r)
		}
	}
	return r, fmt.Errorf("no placement member responds: %w", err)
}

// callStore sends a request to the leader of its key. A real application would cache the routes.
func callStore[R response](c *client, key []byte, send func(context.Context, pb.KvClient) (R, error)) (r R, err error) {
	encoded := encodeKey(c.keyspace.Partitioning, key)
	lookup := &pb.LookupRouteRequest{ClusterId: c.clusterID, KeyspaceId: c.keyspace.KeyspaceId, EncodedKey: encoded}
	for attempt := 1; ; attempt++ {
		found, err := callPlacement(c, func(ctx context.Context, p pb.PlacementClient) (*pb.LookupRouteResponse, error) {
			return p.LookupRoute(ctx, lookup)
		})
		if err != nil {
			return r, err
		}
		// While the leader is unknown, any replica can forward the request.
		address := ""
		for _, store := range found.Stores {
			if address == "" || store.StoreId == found.Route.LeaderStoreId {
				address = store.Address
			}
		}
		r, err = call(c, address, func(ctx context.Context, connection *grpc.ClientConn) (R, error) {
			return send(ctx, pb.NewKvClient(connection))
		})
		// A transport error is not retried, because a write may have been applied.
		if err != nil || !isRetryable(r) || attempt == attemptsMax {
			return r, cmp.Or(err, check(r))
		}
		time.Sleep(time.Duration(attempt) * 50 * time.Millisecond)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("SKERRY_TLS_CA")))) {
		log.Fatal("SKERRY_TLS_CA contains no certificate")
	}
	certificate := must(tls.LoadX509KeyPair(os.Getenv("SKERRY_TLS_CERT"), os.Getenv("SKERRY_TLS_KEY")))
	c := &client{
		credentials: credentials.NewTLS(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}}),
		connections: map[string]*grpc.ClientConn{},
		members:     strings.Split(os.Getenv("SKERRY_PLACEMENT"), ","),
	}
	c.clusterID = must(callPlacement(c, func(ctx context.Context, p pb.PlacementClient) (*pb.GetClusterInfoResponse, error) {
		return p.GetClusterInfo(ctx, &pb.GetClusterInfoRequest{})
	})).ClusterId
	name := cmp.Or(os.Getenv("SKERRY_KEYSPACE"), "default")
	c.keyspace = must(callPlacement(c, func(ctx context.Context, p pb.PlacementClient) (*pb.GetKeyspaceResponse, error) {
		return p.GetKeyspace(ctx, &pb.GetKeyspaceRequest{ClusterId: c.clusterID, Name: name})
	})).Keyspace

	header := &pb.RequestHeader{ClusterId: c.clusterID, KeyspaceId: c.keyspace.KeyspaceId, AllowForward: true}
	for _, argument := range os.Args[1:] {
		key := []byte(argument)
		// With this tag, the JavaScript client returns the value as an object.
		set := &pb.SetRequest{Header: header, Key: key, Value: []byte(`{"from":"Go"}`), Tag: jsonTag}
		must(callStore(c, key, func(ctx context.Context, kv pb.KvClient) (*pb.SetResponse, error) {
			return kv.Set(ctx, set)
		}))
		entry := must(callStore(c, key, func(ctx context.Context, kv pb.KvClient) (*pb.GetResponse, error) {
			return kv.Get(ctx, &pb.GetRequest{Header: header, Key: key})
		}))
		var value struct{ From string }
		if err := json.Unmarshal(entry.Value, &value); err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s %s %020x\n", key, value.From, entry.Revision)
	}
}
