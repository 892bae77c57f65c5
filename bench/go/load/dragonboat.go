package main

import (
	"errors"
	"fmt"
	"log"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"skerry/bench/wire"
)

const (
	leadersID     = ^uint32(0)
	readyTimeout  = 2 * time.Minute
	readyInterval = 100 * time.Millisecond
)

var errRequestFailed = errors.New("dragonboat did not complete the request")

// dragonboat has one pipelined connection per member and sends each request to its shard's leader. The
// goroutine that reads a batch of responses issues the next requests, so that they leave as a batch too.
type dragonboat struct {
	members []*member
	leaders chan []byte
	current atomic.Pointer[pipeline]
}

type member struct {
	socket  net.Conn
	mutex   sync.Mutex
	pending []byte
}

// pipeline is the state of one run. The id of a request is the index of its caller.
type pipeline struct {
	*recorder
	leaders []byte
	began   []time.Time
	callers sync.WaitGroup
}

func connectDragonboat(addresses []string) (*dragonboat, error) {
	d := &dragonboat{leaders: make(chan []byte)}
	deadline := time.Now().Add(readyTimeout)
	for _, address := range addresses {
		socket, err := net.Dial("tcp", address)
		for ; err != nil; socket, err = net.Dial("tcp", address) {
			if time.Now().After(deadline) {
				return nil, err
			}
			time.Sleep(readyInterval)
		}
		d.members = append(d.members, &member{socket: socket})
	}
	for _, m := range d.members {
		go d.read(m)
	}
	_, err := d.waitForBalancedLeaders()
	return d, err
}

// waitForBalancedLeaders returns the leader of each shard, once every member leads every third shard.
func (d *dragonboat) waitForBalancedLeaders() ([]byte, error) {
	for deadline := time.Now().Add(readyTimeout); time.Now().Before(deadline); time.Sleep(readyInterval) {
		d.members[0].enqueue(wire.Request{ID: leadersID, Kind: wire.Leaders})
		d.flush()
		leaders, balanced := <-d.leaders, true
		for index, leader := range leaders {
			balanced = balanced && int(leader) == index%len(d.members)+1
		}
		if balanced {
			return leaders, nil
		}
	}
	return nil, fmt.Errorf("dragonboat's leaders were not balanced after %v", readyTimeout)
}

func (d *dragonboat) run(r request) (*recorder, error) {
	if r.Operation != "fill" && r.Operation != "put" && r.Operation != "get" {
		return nil, unknownOperation(r)
	}
	leaders, err := d.waitForBalancedLeaders()
	if err != nil {
		return nil, err
	}
	p := &pipeline{recorder: newRecorder(r), leaders: leaders, began: make([]time.Time, r.Callers)}
	p.callers.Add(r.Callers)
	d.current.Store(p)
	for caller := range r.Callers {
		d.issue(p, uint32(caller), time.Now())
	}
	d.flush()
	p.callers.Wait()
	return p.recorder, nil
}

// issue queues the next request of a caller, unless the run is over.
func (d *dragonboat) issue(p *pipeline, caller uint32, now time.Time) {
	number, more := p.nextKey(now)
	if !more {
		p.callers.Done()
		return
	}
	var key [24]byte
	request := wire.Request{ID: caller, Kind: wire.Put, Key: appendKey(key[:0], number), Value: p.value}
	if p.request.Operation == "get" {
		request.Kind, request.Value = wire.Get, nil
	}
	p.began[caller] = now
	d.members[p.leaders[wire.ShardIndex(request.Key, len(p.leaders))]-1].enqueue(request)
}

func (m *member) enqueue(request wire.Request) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.pending = wire.AppendRequest(m.pending, request)
}

func (d *dragonboat) flush() {
	for _, m := range d.members {
		m.mutex.Lock()
		if len(m.pending) > 0 {
			if _, err := m.socket.Write(m.pending); err != nil {
				log.Fatal(err)
			}
			m.pending = m.pending[:0]
		}
		m.mutex.Unlock()
	}
}

func (d *dragonboat) read(m *member) {
	statusErrors := [...]error{wire.OK: nil, wire.NotFound: errMissingKey, wire.Failed: errRequestFailed}
	buffer, filled := make([]byte, wire.BufferBytes), 0
	for {
		count, err := m.socket.Read(buffer[filled:])
		if err != nil {
			log.Fatal(err)
		}
		rest, now := buffer[:filled+count], time.Now()
		for response, size := wire.ParseResponse(rest); size > 0; response, size = wire.ParseResponse(rest) {
			rest = rest[size:]
			if response.ID == leadersID {
				d.leaders <- append([]byte(nil), response.Value...)
				continue
			}
			p := d.current.Load()
			p.record(p.began[response.ID], now, statusErrors[response.Status])
			d.issue(p, response.ID, now)
		}
		filled = copy(buffer, rest)
		d.flush()
	}
}
