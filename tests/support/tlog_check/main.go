// Checks a log in the format tlog-tiles over HTTP, and knows nothing of Quorate:
//
//	tlogcheck URL KEY [FILE WITH AN OLDER CHECKPOINT]
//
// It verifies the checkpoint, proves every entry, and proves that the log has only grown since the older checkpoint.
package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

func must[T any](value T, fault error) T {
	check(fault)
	return value
}

func check(fault error) {
	if fault != nil {
		fmt.Println("broken:", fault)
		os.Exit(1)
	}
}

type site struct {
	prefix string
	seen   map[string][]byte
}

func (s site) get(path string) []byte {
	if s.seen[path] == nil {
		answer := must(http.Get(s.prefix + "/" + path))
		defer answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			check(fmt.Errorf("%s: %s", path, answer.Status))
		}
		s.seen[path] = must(io.ReadAll(answer.Body))
	}
	return s.seen[path]
}

// The paths of tlog-tiles lack the height, and say "entries" where Go's checksum database says "data".
func (s site) tile(tile tlog.Tile) []byte {
	return s.get(strings.NewReplacer("tile/8/data/", "tile/entries/", "tile/8/", "tile/").Replace(tile.Path()))
}

func (s site) Height() int                     { return 8 }
func (s site) SaveTiles([]tlog.Tile, [][]byte) {}
func (s site) ReadTiles(tiles []tlog.Tile) (found [][]byte, _ error) {
	for _, tile := range tiles {
		found = append(found, s.tile(tile))
	}
	return found, nil
}

func treeOf(signed []byte, key note.Verifier) tlog.Tree {
	lines := strings.Split(must(note.Open(signed, note.VerifierList(key))).Text, "\n")
	if lines[0] != key.Name() {
		check(fmt.Errorf("the checkpoint is of %s", lines[0]))
	}
	return tlog.Tree{N: must(strconv.ParseInt(lines[1], 10, 64)), Hash: must(tlog.ParseHash(lines[2]))}
}

func main() {
	log, key := site{os.Args[1], map[string][]byte{}}, must(note.NewVerifier(os.Args[2]))
	tree := treeOf(log.get("checkpoint"), key)
	hashes := tlog.TileHashReader(tree, log)
	var bundle []byte
	for index := range tree.N {
		if index%256 == 0 {
			bundle = log.tile(tlog.Tile{H: 8, L: -1, N: index / 256, W: int(min(256, tree.N-index))})
		}
		end := 2 + int(binary.BigEndian.Uint16(bundle))
		proof := must(tlog.ProveRecord(tree.N, index, hashes))
		if tlog.CheckRecord(proof, tree.N, tree.Hash, index, tlog.RecordHash(bundle[2:end])) != nil {
			check(fmt.Errorf("entry %d", index))
		}
		bundle = bundle[end:]
	}
	if len(os.Args) > 3 {
		old := treeOf(must(os.ReadFile(os.Args[3])), key)
		check(tlog.CheckTree(must(tlog.ProveTree(tree.N, old.N, hashes)), tree.N, tree.Hash, old.N, old.Hash))
	}
	fmt.Println("proven:", tree.N, "entries")
}
