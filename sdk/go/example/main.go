// Runs a WebAssembly module on a private input, and verifies the receipt: go run . MODULE INPUT
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"quorate"
	"quorate/receipt"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("give a module and an input")
	}
	ctx, program, data := context.Background(), must(os.ReadFile(os.Args[1])), must(os.ReadFile(os.Args[2]))
	q := must(quorate.Connect(ctx, quorate.Options{}))
	id := must(q.Submit(ctx, quorate.Job(program).PrivateInput(data).Replicas(3)))
	fmt.Println(must(q.Wait(ctx, id)).Text())
	fmt.Println(receipt.Verify(must(q.Receipt(ctx, id)), receipt.Pins{Network: q.Network}).Line)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
