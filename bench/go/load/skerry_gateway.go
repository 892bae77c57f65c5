package main

import (
	"context"
	"crypto/rand"
	"flag"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"

	"skerry"
)

// Field numbers in proto/skerry/gateway/v1/gateway.proto. The two calls are encoded by hand, so that the
// benchmark needs no code generator.
const (
	requestKey            = 2
	requestValue          = 3
	requestIdempotencyKey = 6
	requestPerKey         = 8
)

var (
	tlsFiles     = flag.String("tls", "", "for skerry-gateway: the files of the CA, the certificate and its key, separated by commas")
	hasDeadlines = flag.Bool("deadlines", false, "for skerry-gateway: give each call a deadline")
)

// skerryGateway calls the gateway as a program without a Skerry client would. It has no routes, and spreads
// its callers over all stores.
type skerryGateway []*grpc.ClientConn

func connectSkerryGateway(stores []string) (skerryGateway, error) {
	transport := insecure.NewCredentials()
	if files := strings.Split(*tlsFiles, ","); len(files) == 3 {
		config, err := skerry.LoadTLS(files[0], files[1], files[2])
		if err != nil {
			return nil, err
		}
		transport = credentials.NewTLS(config)
	}
	gateway := make(skerryGateway, connections)
	for i := range gateway {
		connection, err := grpc.NewClient(stores[i%len(stores)],
			grpc.WithTransportCredentials(transport),
			grpc.WithDefaultCallOptions(grpc.ForceCodec(bytesCodec{})))
		if err != nil {
			return nil, err
		}
		gateway[i] = connection
	}
	return gateway, nil
}

func (g skerryGateway) run(r request) (*recorder, error) {
	isOnce := r.Operation == "put once" || r.Operation == "put once per key"
	if r.Operation != "get" && r.Operation != "put" && !isOnce && r.Operation != "fill" {
		return nil, unknownOperation(r)
	}
	run, isGet := newRecorder(r), r.Operation == "get"
	return run.runCallers(func(ctx context.Context, caller, key int) error {
		method, message := "/skerry.gateway.v1.Gateway/Get", appendField(nil, requestKey, appendKey(nil, key))
		if !isGet {
			method, message = "/skerry.gateway.v1.Gateway/Put", appendField(message, requestValue, run.value)
		}
		if isOnce {
			message = appendField(message, requestIdempotencyKey, []byte(rand.Text()))
		}
		if r.Operation == "put once per key" {
			message = append(protowire.AppendTag(message, requestPerKey, protowire.VarintType), 1)
		}
		if *hasDeadlines {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, callTimeout)
			defer cancel()
		}
		var response []byte
		if err := g[caller%len(g)].Invoke(ctx, method, &message, &response); err != nil {
			return err
		}
		// The entry is the only field of a GetResponse.
		if isGet && len(response) == 0 {
			return errMissingKey
		}
		return nil
	}), nil
}

func appendField(b []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), value)
}

// bytesCodec passes encoded messages through gRPC unchanged.
type bytesCodec struct{}

func (bytesCodec) Name() string { return "proto" }

func (bytesCodec) Marshal(message any) ([]byte, error) { return *message.(*[]byte), nil }

func (bytesCodec) Unmarshal(data []byte, message any) error {
	*message.(*[]byte) = append([]byte(nil), data...)
	return nil
}
