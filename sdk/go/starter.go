package quorate

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"sync"

	"quorate/fault"
	"quorate/internal/must"
	"quorate/values"
)

// scripts/sdk_types.py writes this file.
//
//go:embed starter.json
var starterJSON []byte

type starterTemplate struct {
	Path, Record, NeverLacked, Before, After string
	Mentions                                 []struct {
		Module string
		Words  []string
	}
}

var starter = sync.OnceValue(func() (template starterTemplate) {
	must.OK(json.Unmarshal(starterJSON, &template))
	return template
})

var (
	readsLocalTime = regexp.MustCompile(`\b(now|today|astimezone)\(\)|\b(localtime|mktime|ctime|time\.strftime)\(|\bfromtimestamp\([^,()]*\)`)
	utc            = regexp.MustCompile(`^(:?(Etc/)?(UTC|GMT)0?)?$`)
)

// withStarter adds the file that starts a script, as under `quorate run`. Without it, numpy would count in 32 bits.
// Adapting a library costs fuel, so only those that the sources mention are adapted beforehand.
// A job that isTight has no fuel to spare, and gets a starter only if its whole numbers need one.
func withStarter(workspace values.Workspace, isTight bool) values.Workspace {
	var code []byte
	for _, file := range workspace.Files {
		if strings.HasSuffix(file.Path, ".py") {
			code = append(code, file.Content...)
		}
	}
	mentioned := []string{}
	for _, mention := range starter().Mentions {
		if slices.ContainsFunc(mention.Words, func(word string) bool { return bytes.Contains(code, []byte(word)) }) {
			mentioned = append(mentioned, mention.Module)
		}
	}
	for _, entry := range workspace.Environment {
		if zone, is := strings.CutPrefix(entry, "TZ="); is && !utc.MatchString(zone) && readsLocalTime.Match(code) {
			must.OK(fault.InvalidField.In("TZ", "the script's local time would be UTC").WithFix("leave it out, or use quorate api"))
		}
	}
	if isTight && !slices.Contains(mentioned, "numpy") && !slices.Contains(mentioned, "sys") {
		return workspace
	}
	text := starter().Before + string(must.Get(json.Marshal(mentioned))) + starter().After
	workspace.Name = starter().Path
	workspace.Files = append(slices.Clone(workspace.Files), values.RunFile{Path: workspace.Name, Content: []byte(text)})
	slices.SortFunc(workspace.Files, byPath)
	return workspace
}

func byPath(a, b values.RunFile) int { return strings.Compare(a.Path, b.Path) }

// withoutRecord leaves out the starter's own notes, which are no file of the script.
func withoutRecord(runs ...values.ElementOutcome) []values.ElementOutcome {
	for at, run := range runs {
		runs[at].Files = slices.DeleteFunc(run.Files, func(file values.RunFile) bool { return file.Path == starter().Record })
	}
	return runs
}

var neverLacked = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(starter().NeverLacked) })

// firstLack returns what a run looked for in vain, among "hosts" or "missing" files, or "".
// A record alternates between a kind and a text.
func firstLack(runs []values.ElementOutcome, sought string) string {
	for _, run := range runs {
		place := slices.IndexFunc(run.Files, func(file values.RunFile) bool { return file.Path == starter().Record })
		if place < 0 {
			continue
		}
		for words := strings.Split(string(run.Files[place].Content), "\x00"); len(words) > 1; words = words[2:] {
			kind, text := words[0], strings.TrimLeft(words[1], "/")
			if kind == "sockets" && sought == "hosts" {
				return "the network"
			} else if kind == sought && !neverLacked().MatchString(text) {
				return text
			}
		}
	}
	return ""
}
