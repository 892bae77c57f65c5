// Command dragonboat is one member of a three-member, sharded key-value store built on dragonboat v4.
//
// It acknowledges a put after a majority has synced it and the member has applied it. Gets are linearizable
// through ReadIndex. The state machine is an in-memory map, so the server does less work than a database.
package main

import (
	"flag"
	"log"
	"net"
	"runtime/debug"
	"strings"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
)

// snapshotEntries is so high that a comparison ends before the first snapshot, which would slow down puts.
const snapshotEntries = 100_000

type server struct {
	host   *dragonboat.NodeHost
	id     uint64
	shards int
}

func main() {
	id := flag.Uint64("id", 1, "the id of this member: 1, 2 or 3")
	raft := flag.String("raft", "", "the Raft addresses of all members, separated by commas")
	address := flag.String("address", "", "the address for clients")
	directory := flag.String("dir", "", "the data directory")
	shards := flag.Int("shards", 64, "the number of shards")
	flag.Parse()
	debug.SetGCPercent(400)
	for _, name := range strings.Fields("dragonboat raft rsm transport logdb config settings registry pebblekv") {
		logger.GetLogger(name).SetLevel(logger.ERROR)
	}
	members := map[uint64]dragonboat.Target{}
	for i, member := range strings.Split(*raft, ",") {
		members[uint64(i+1)] = member
	}
	host, err := dragonboat.NewNodeHost(hostConfig(*directory, members[*id]))
	if err != nil {
		log.Fatal(err)
	}
	for shard := 1; shard <= *shards; shard++ {
		replica := config.Config{
			ReplicaID: *id, ShardID: uint64(shard), CheckQuorum: true, PreVote: true, ElectionRTT: 10, HeartbeatRTT: 2,
			SnapshotEntries: snapshotEntries, CompactionOverhead: snapshotEntries / 2,
		}
		if err := host.StartConcurrentReplica(members, false, newStateMachine, replica); err != nil {
			log.Fatalf("cannot start shard %d: %v", shard, err)
		}
	}
	s := &server{host, *id, *shards}
	go s.balanceLeaders()
	listener, err := net.Listen("tcp", *address)
	if err != nil {
		log.Fatal(err)
	}
	for {
		socket, err := listener.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go s.serve(socket)
	}
}

// hostConfig uses one log database and one worker per stage instead of the default of 16. All shards then
// share each sync, which is faster on a machine with few cores.
func hostConfig(directory, address string) config.NodeHostConfig {
	expert := config.GetDefaultExpertConfig()
	expert.LogDB.Shards = 1
	expert.LogDB.KVWriteBufferSize = 32 << 20
	expert.Engine.ExecShards, expert.Engine.CommitShards, expert.Engine.ApplyShards = 1, 1, 1
	return config.NodeHostConfig{NodeHostDir: directory, RTTMillisecond: 100, RaftAddress: address, Expert: expert}
}

// balanceLeaders transfers leadership until each member leads every third shard.
func (s *server) balanceLeaders() {
	for range time.Tick(time.Second) {
		for index, leader := range s.leaders() {
			if wanted := uint64(index%3 + 1); uint64(leader) == s.id && wanted != s.id {
				if err := s.host.RequestLeaderTransfer(uint64(index+1), wanted); err != nil {
					log.Printf("cannot transfer the leadership of shard %d: %v", index+1, err)
				}
			}
		}
	}
}

// leaders returns the id of each shard's leader, or 0 for a shard without one.
func (s *server) leaders() []byte {
	leaders := make([]byte, s.shards)
	for index := range leaders {
		if leader, _, known, err := s.host.GetLeaderID(uint64(index + 1)); err == nil && known {
			leaders[index] = byte(leader)
		}
	}
	return leaders
}
