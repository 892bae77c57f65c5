// Restock adds the number on the command line to the stock. See README.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	"skerry"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: restock COUNT")
	}
	count, err := strconv.ParseUint(os.Args[1], 10, 32)
	if err == nil {
		err = restock(context.Background(), count)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func restock(ctx context.Context, count uint64) error {
	placement := cmp.Or(os.Getenv("SKERRY_PLACEMENT"), "127.0.0.1:4000")
	db, err := skerry.Connect(ctx, skerry.Config{Placement: []string{placement}})
	if err != nil {
		return err
	}
	defer db.Close()

	key := skerry.Tuple{"stock", "kettle"}
	var stock uint64
	// The function runs again if an order changes the stock first.
	err = db.Transaction(ctx, func(_ context.Context, tx *skerry.Tx) error {
		stock = 0
		entry, err := tx.Get(key)
		if err == nil {
			err = entry.Value.Decode(&stock)
		}
		if err != nil && !errors.Is(err, skerry.ErrNotFound) {
			return err
		}
		stock += count
		return tx.Put(key, stock)
	})
	if err == nil {
		fmt.Println(stock, "in stock")
	}
	return err
}
