// A poll: an ordinary handler of net/http, served by CGI. Each answer is a file in /state.
//
//	quorate serve main.go --name poll
package main

import (
	"fmt"
	"log"
	"net/http"
	"net/http/cgi"
	"os"
	"slices"
	"strconv"
)

var answers = []string{"tea", "coffee", "water"}

func votes(answer string) int {
	text, _ := os.ReadFile("/state/" + answer) // an answer without votes has no file
	count, _ := strconv.Atoi(string(text))
	return count
}

func show(w http.ResponseWriter) {
	fmt.Fprint(w, `<!doctype html><meta name="viewport" content="width=device-width"><title>Poll</title>`)
	fmt.Fprintln(w, `<h1>What do you drink?</h1><form method="post">`)
	for _, answer := range answers {
		fmt.Fprintf(w, "<p><button name=\"answer\" value=\"%s\">%[1]s: %d</button>\n", answer, votes(answer))
	}
	fmt.Fprintln(w, "</form>")
}

// Messages run one after the other, so counting needs no lock.
func handle(w http.ResponseWriter, r *http.Request) {
	answer := r.PostFormValue("answer")
	if r.Method != http.MethodPost {
		show(w)
	} else if !slices.Contains(answers, answer) {
		http.Error(w, fmt.Sprint("the answer must be one of ", answers), http.StatusBadRequest)
	} else if err := os.WriteFile("/state/"+answer, []byte(strconv.Itoa(votes(answer)+1)), 0o600); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	} else {
		http.Redirect(w, r, "/", http.StatusSeeOther)
	}
}

func main() {
	if err := cgi.Serve(http.HandlerFunc(handle)); err != nil {
		log.Fatal(err)
	}
}
