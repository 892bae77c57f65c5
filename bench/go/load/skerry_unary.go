package main

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers in proto/skerry/v1/kv.proto. The two calls are encoded by hand, so that the benchmark needs
// no code generator.
const (
	headerClusterID    = 1
	headerKeyspaceID   = 4
	headerAllowForward = 7
	requestHeader      = 1
	requestKey         = 2
	requestValue       = 3
	responseError      = 1
	responseValue      = 2
)

// skerryUnary makes unary calls of skerry.v1.Kv, not of the gateway, without a routing table. The store
// that receives a call forwards it to the shard's leader.
type skerryUnary struct {
	connections []*grpc.ClientConn
	header      []byte
}

func connectSkerryUnary(stores []string, cluster, keyspace uint64) (*skerryUnary, error) {
	s := &skerryUnary{}
	for _, field := range [][2]uint64{{headerClusterID, cluster}, {headerKeyspaceID, keyspace}, {headerAllowForward, 1}} {
		s.header = protowire.AppendTag(s.header, protowire.Number(field[0]), protowire.VarintType)
		s.header = protowire.AppendVarint(s.header, field[1])
	}
	for i := range connections {
		connection, err := grpc.NewClient(stores[i%len(stores)],
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.ForceCodec(bytesCodec{})))
		if err != nil {
			return nil, err
		}
		s.connections = append(s.connections, connection)
	}
	return s, nil
}

func (s *skerryUnary) run(r request) (*recorder, error) {
	if r.Operation != "put" && r.Operation != "get" {
		return nil, unknownOperation(r)
	}
	run, isGet := newRecorder(r), r.Operation == "get"
	return run.runCallers(func(ctx context.Context, caller, key int) error {
		method := "/skerry.v1.Kv/Get"
		message := appendField(appendField(nil, requestHeader, s.header), requestKey, appendKey(nil, key))
		if !isGet {
			method, message = "/skerry.v1.Kv/Set", appendField(message, requestValue, run.value)
		}
		var response []byte
		if err := s.connections[caller%connections].Invoke(ctx, method, &message, &response); err != nil {
			return err
		}
		return checkResponse(response, isGet)
	}), nil
}

func appendField(b []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), value)
}

func checkResponse(response []byte, needsValue bool) error {
	for len(response) > 0 {
		number, _, size := protowire.ConsumeField(response)
		if size < 0 {
			return protowire.ParseError(size)
		}
		if number == responseError {
			return fmt.Errorf("the store returned an error: %q", response[:size])
		}
		needsValue = needsValue && number != responseValue
		response = response[size:]
	}
	if needsValue {
		return errMissingKey
	}
	return nil
}

// bytesCodec passes encoded messages through gRPC unchanged.
type bytesCodec struct{}

func (bytesCodec) Name() string { return "proto" }

func (bytesCodec) Marshal(message any) ([]byte, error) { return *message.(*[]byte), nil }

func (bytesCodec) Unmarshal(data []byte, message any) error {
	*message.(*[]byte) = append([]byte(nil), data...)
	return nil
}
