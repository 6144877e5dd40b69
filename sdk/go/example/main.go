// Runs sales.py on sales.csv, saves the table that it makes, and verifies the receipt.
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
	ctx := context.Background()
	q := must(quorate.Connect(ctx, quorate.Options{}))
	script := quorate.Python(must(os.ReadFile("sales.py")), "python-small")
	id := must(q.Submit(ctx, script.Files(map[string][]byte{"sales.csv": must(os.ReadFile("sales.csv"))})))
	result := must(q.Wait(ctx, id))
	if !result.OK() {
		log.Fatalf("%s: %s", result.Runs[0].Status, must(q.Logs(ctx, id)))
	}
	fmt.Println(result.Text() + result.Vote)
	if err := os.WriteFile("by_region.csv", result.Files()["by_region.csv"], 0o600); err != nil {
		log.Fatal(err)
	}
	fmt.Println(receipt.Verify(must(q.Receipt(ctx, id)), receipt.Pins{Network: q.Network}).Line)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
