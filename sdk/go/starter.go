package quorate

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"quorate/internal/must"
	"quorate/values"
)

// scripts/sdk_types.py writes this file.
//
//go:embed starter.json
var starterJSON []byte

type starterTemplate struct {
	Path, Record, Before, After string
	Mentions                    []struct {
		Module string
		Words  []string
	}
}

var starter = sync.OnceValue(func() (template starterTemplate) {
	must.OK(json.Unmarshal(starterJSON, &template))
	return template
})

// withStarter adds the file that starts a script, as under `quorate run`. Without it, numpy would count in 32 bits.
// Adapting a library costs fuel, so only those that the sources mention are adapted beforehand.
func withStarter(workspace values.Workspace) values.Workspace {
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
