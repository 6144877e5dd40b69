// Prints a new ML-DSA-65 key for a validator, in the form that CometBFT 0.40 reads. Its own commands make none.
package main

import (
	"encoding/json"
	"log"
	"os"

	"github.com/cloudflare/circl/sign/mldsa/mldsa65"
)

func main() {
	public, private, err := mldsa65.GenerateKey(nil)
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(map[string]map[string]any{
			"pub_key":  {"type": "cometbft/PubKeyMlDsa65", "value": public.Bytes()},
			"priv_key": {"type": "cometbft/PrivKeyMlDsa65", "value": private.Bytes()},
		})
	}
	if err != nil {
		log.Fatal(err)
	}
}
