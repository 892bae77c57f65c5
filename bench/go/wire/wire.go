// Package wire defines the TCP protocol between the dragonboat server and its load generator.
//
// A request is a u32 id, a u8 kind, a u16 key length, a u32 value length, the key and the value. A response
// is a u32 id, a u8 status, a u32 value length and the value. Integers are little-endian. Both sides
// pipeline, and read and write many messages per system call, as Skerry's native client does.
package wire

import "encoding/binary"

// Request kinds.
const (
	Put = iota
	Get
	// Leaders returns one byte per shard: the id of its leader, or 0 if it has none.
	Leaders
)

// Response statuses.
const (
	OK = iota
	NotFound
	Failed
)

// BufferBytes is the size of a read buffer, and therefore the maximum size of a message.
const BufferBytes = 1 << 20

const (
	requestHeaderBytes  = 11
	responseHeaderBytes = 9
)

var le = binary.LittleEndian

type Request struct {
	ID         uint32
	Kind       byte
	Key, Value []byte
}

type Response struct {
	ID     uint32
	Status byte
	Value  []byte
}

func AppendRequest(b []byte, r Request) []byte {
	b = append(le.AppendUint32(b, r.ID), r.Kind)
	b = le.AppendUint32(le.AppendUint16(b, uint16(len(r.Key))), uint32(len(r.Value)))
	return append(append(b, r.Key...), r.Value...)
}

// ParseRequest returns the first request in b and its size, which is 0 if the request is incomplete.
func ParseRequest(b []byte) (Request, int) {
	if len(b) < requestHeaderBytes {
		return Request{}, 0
	}
	keyEnd := requestHeaderBytes + int(le.Uint16(b[5:]))
	end := keyEnd + int(le.Uint32(b[7:]))
	if len(b) < end {
		return Request{}, 0
	}
	return Request{le.Uint32(b), b[4], b[requestHeaderBytes:keyEnd], b[keyEnd:end]}, end
}

func AppendResponse(b []byte, r Response) []byte {
	b = append(le.AppendUint32(b, r.ID), r.Status)
	return append(le.AppendUint32(b, uint32(len(r.Value))), r.Value...)
}

// ParseResponse returns the first response in b and its size, which is 0 if the response is incomplete.
func ParseResponse(b []byte) (Response, int) {
	if len(b) < responseHeaderBytes {
		return Response{}, 0
	}
	end := responseHeaderBytes + int(le.Uint32(b[5:]))
	if len(b) < end {
		return Response{}, 0
	}
	return Response{le.Uint32(b), b[4], b[responseHeaderBytes:end]}, end
}

// ShardIndex maps a key to a number below shards with FNV-1a. The dragonboat shard id is one higher.
func ShardIndex(key []byte, shards int) int {
	hash := uint32(2166136261)
	for _, c := range key {
		hash = (hash ^ uint32(c)) * 16777619
	}
	return int((hash ^ hash>>16) % uint32(shards))
}
