// Command etcd is the unmodified etcd server that the benchmarks compare Skerry with.
//
// It has a module of its own, so that it is built with the dependency versions that etcd selects and not with the
// newer ones of bench/go. Keep its version equal to that of the client in bench/go/go.mod.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
