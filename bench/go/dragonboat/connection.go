package main

import (
	"net"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"

	"skerry/bench/wire"
)

const requestTimeout = 10 * time.Second

// responder buffers the responses of a connection, so that one goroutine can write many at a time.
type responder struct {
	mutex   sync.Mutex
	pending []byte
	wake    chan struct{}
}

// send runs encode, which appends responses to the buffer, and wakes the writer.
func (r *responder) send(encode func([]byte) []byte) {
	r.mutex.Lock()
	r.pending = encode(r.pending)
	r.mutex.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *responder) writeTo(socket net.Conn) {
	var buffer []byte
	for range r.wake {
		r.mutex.Lock()
		buffer, r.pending = r.pending, buffer[:0]
		r.mutex.Unlock()
		if _, err := socket.Write(buffer); err != nil {
			return
		}
	}
}

// batch holds the puts or the gets for one shard that arrived in one read. They share a proposal or a read
// index, as they do in Skerry.
type batch struct {
	responder *responder
	shard     int
	kind      byte
	ids       []uint32
	records   []byte
}

var batches = sync.Pool{New: func() any { return new(batch) }}

func (s *server) serve(socket net.Conn) {
	defer socket.Close()
	out := &responder{wake: make(chan struct{}, 1)}
	go out.writeTo(socket)
	sessions := make([]*client.Session, s.shards)
	for shard := range sessions {
		sessions[shard] = s.host.GetNoOPSession(uint64(shard + 1))
	}
	open := make([][2]*batch, s.shards) // indexed by shard and kind
	var opened []*batch
	buffer, filled := make([]byte, wire.BufferBytes), 0
	for {
		count, err := socket.Read(buffer[filled:])
		if err != nil {
			return
		}
		rest := buffer[:filled+count]
		for request, size := wire.ParseRequest(rest); size > 0; request, size = wire.ParseRequest(rest) {
			rest = rest[size:]
			if request.Kind == wire.Leaders {
				response := wire.Response{ID: request.ID, Value: s.leaders()}
				out.send(func(b []byte) []byte { return wire.AppendResponse(b, response) })
				continue
			}
			shard := wire.ShardIndex(request.Key, s.shards)
			b := open[shard][request.Kind]
			if b == nil {
				b = batches.Get().(*batch)
				*b = batch{out, shard, request.Kind, b.ids[:0], b.records[:0]}
				open[shard][request.Kind], opened = b, append(opened, b)
			}
			b.ids, b.records = append(b.ids, request.ID), appendRecord(b.records, request.Key, request.Value)
		}
		filled = copy(buffer, rest)
		for _, b := range opened {
			open[b.shard][b.kind] = nil
			s.submit(b, sessions[b.shard])
		}
		opened = opened[:0]
	}
}

func (s *server) submit(b *batch, session *client.Session) {
	var state *dragonboat.RequestState
	var err error
	if b.kind == wire.Put {
		state, err = s.host.Propose(session, b.records, requestTimeout)
	} else {
		state, err = s.host.ReadIndex(uint64(b.shard+1), requestTimeout)
	}
	if err != nil {
		b.respond(wire.Failed)
		return
	}
	go s.complete(b, state)
}

func (s *server) complete(b *batch, state *dragonboat.RequestState) {
	defer batches.Put(b)
	defer state.Release()
	if result := <-state.ResultC(); !result.Completed() {
		b.respond(wire.Failed)
	} else if b.kind == wire.Put {
		b.respond(wire.OK)
	} else if _, err := s.host.ReadLocalNode(state, b); err != nil {
		b.respond(wire.Failed)
	}
}

// respond sends the same status for every request of the batch.
func (b *batch) respond(status byte) {
	b.responder.send(func(out []byte) []byte {
		for _, id := range b.ids {
			out = wire.AppendResponse(out, wire.Response{ID: id, Status: status})
		}
		return out
	})
}

// respondWithValues sends the response to every get of the batch.
func (b *batch) respondWithValues(values map[string][]byte) {
	b.responder.send(func(out []byte) []byte {
		var key []byte
		rest := b.records
		for _, id := range b.ids {
			key, _, rest = parseRecord(rest)
			value, found := values[string(key)]
			response := wire.Response{ID: id, Value: value}
			if !found {
				response.Status = wire.NotFound
			}
			out = wire.AppendResponse(out, response)
		}
		return out
	})
}
