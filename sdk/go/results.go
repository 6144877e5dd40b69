package quorate

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"slices"
	"strings"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/terms"
	"quorate/values"
)

// Result is what the members agreed on, opened and compared with their vote. The node reports that vote; a valid receipt
// proves it, if its Verdict has the same Vote as Outcome.
type Result struct {
	Outcome values.Outcome
	// Runs has status, exit code, output and files of each input. An ordinary job has one.
	Runs []values.ElementOutcome
	// Voted reports whether several providers had to agree. The signed job says that, and not the node.
	Voted bool
	// Vote is "3 of 4 agree", or says that there was no vote.
	Vote string
}

// OK reports whether every run succeeded.
func (r *Result) OK() bool {
	return !slices.ContainsFunc(r.Runs, func(run values.ElementOutcome) bool { return run.Status != "success" })
}

// Bytes is what the program wrote or returned. For an array, it is that of all runs in order.
func (r *Result) Bytes() (output []byte) {
	for _, run := range r.Runs {
		output = append(output, run.Output...)
	}
	return output
}

// Text is Bytes as a string. It may hold control characters.
func (r *Result) Text() string { return string(r.Bytes()) }

// Files are those that the program made or changed. In an array, each run has a folder with its number. The program chose
// their paths, so check one before you write to it.
func (r *Result) Files() map[string][]byte {
	files := map[string][]byte{}
	for at, run := range r.Runs {
		for _, file := range run.Files {
			if len(r.Runs) > 1 {
				file.Path = fmt.Sprintf("%d/%s", at, file.Path)
			}
			files[file.Path] = file.Content
		}
	}
	return files
}

// Call is the outcome of a call of a contract.
func (r *Result) Call() (values.CallOutcome, error) {
	return values.Decode[values.CallOutcome](r.Bytes())
}

// knownJob has no keys if it is public.
type knownJob struct {
	id       values.Digest
	elements int64
	voted    bool
	keys     *crypto.JobKeys
}

// The job itself says whether it is private. Otherwise a node could pass off any bytes as a public result.
func (c *Client) known(ctx context.Context, name string) (known knownJob, _ error) {
	secrets, err := Ask[values.JobSecrets](ctx, c, "job_secrets", Parameters{"job": name}, nil)
	if known.id = crypto.Digest("job", secrets.Body); err != nil || !strings.HasPrefix(known.id.String(), name) {
		return known, cmp.Or(err, another("job"))
	}
	job, err := values.Decode[values.Job](secrets.Body)
	if job.Core.Split != nil {
		return known, fault.MissingTail.In("result", "it holds activations, not the answer").WithFix("open it where the job was sent")
	}
	if job.Core.Proof.Method == "stark" {
		return known, fault.PolicyRefused.In("proof", terms.NoVerifier).WithFix("open the result with quorate result, or in Python")
	}
	if job.Core.VotesOnFiles {
		why := "the job votes only on named files, and this SDK cannot keep its unchecked output apart"
		return known, fault.PolicyRefused.In("vote_on", "%s", why).WithFix("open the result with quorate result, or in Python")
	}
	if len(job.Core.Privacy) > 0 {
		return known, fault.PolicyRefused.In("privacy", "this SDK opens no job on %v", job.Core.Privacy).WithFix("use Python")
	}
	known.voted = job.Core.Proof.Replicas > 1
	if known.elements = job.Core.Elements; err == nil && job.Core.Private() {
		known.keys, err = c.keys.keysOf(job, secrets)
	}
	return known, err
}

// Result is Wait without waiting. It may give fault.NotFinished, and fault.UnsentFiles as Wait does.
func (c *Client) Result(ctx context.Context, job string) (*Result, error) {
	view, err := c.Status(ctx, job)
	if err != nil {
		return nil, err
	}
	known, err := c.known(ctx, view.Job)
	if err != nil {
		return nil, err
	}
	return c.result(ctx, known, view)
}

// largeResultsFile lists the files of a result that are stored apart from it. This client cannot download them.
const largeResultsFile = ".packages/large-results"

func (c *Client) result(ctx context.Context, job knownJob, view values.JobView) (*Result, error) {
	if ended := fault.Kind(view.Error); ended == fault.StateConflict || ended == fault.TransferRefused {
		return nil, endOf(view)
	}
	outcome, plain, err := c.firstGood(ctx, job, "result")
	if err != nil {
		return nil, err
	}
	vote := "no vote: this is the word of one machine"
	if job.voted {
		vote = fmt.Sprintf("%d of %d agree", view.Agreed, int(view.Agreed)+len(view.Setbacks))
	}
	if job.elements > 1 {
		all, err := values.Decode[values.ArrayOutcome](plain)
		if err != nil || int64(len(all.Outcomes)) != job.elements {
			return nil, cmp.Or[error](err, fault.MalformedBytes.In("result", "another number of elements"))
		}
		return reviewed(&Result{outcome, all.Outcomes, job.voted, vote})
	}
	one, err := values.Decode[values.Output](plain)
	if err != nil {
		return nil, err
	}
	for _, file := range one.Files {
		if file.Path == largeResultsFile {
			return nil, fault.InvalidField.In("result", "it has large files; save them with `quorate result JOB --out FOLDER`")
		}
	}
	run := values.ElementOutcome{Status: one.Status, ExitCode: one.ExitCode, Output: one.Stdout, Files: one.Files}
	return reviewed(&Result{outcome, []values.ElementOutcome{run}, job.voted, vote})
}

// reviewed takes the starter's record out of the result. The result of a script that lacked something comes with an error.
func reviewed(result *Result) (*Result, error) {
	field, lacked := "network", firstLack(result.Runs, "hosts")
	if lacked == "" { // the network comes first, so that a caller who accepts missing files does not accept it too
		field, lacked = "files", firstLack(result.Runs, "missing")
	}
	if result.Runs = withoutRecord(result.Runs...); lacked == "" || !result.OK() {
		return result, nil
	}
	err := fault.UnsentFiles.In(field, "the script looked for %.200q, which the job did not have", lacked)
	return result, err.WithFix("send it, or ignore fault.UnsentFiles and use the result that comes with it")
}

// Logs is what the program wrote to standard error, as the members agreed. It may hold control characters.
func (c *Client) Logs(ctx context.Context, job string) ([]byte, error) {
	known, err := c.known(ctx, job)
	if err != nil {
		return nil, err
	}
	_, plain, err := c.firstGood(ctx, known, "log")
	if err != nil {
		return nil, err
	}
	if known.elements > 1 {
		all, err := values.Decode[values.ArrayLog](plain)
		return bytes.Join(all.Logs, nil), err
	}
	log, err := values.Decode[values.Log](plain)
	return log.Stderr, err
}

func (c *Client) blob(ctx context.Context, digest values.Digest) ([]byte, error) {
	data, err := Ask[[]byte](ctx, c, "get_blob", Parameters{"digest": digest.String()}, nil)
	if err != nil || crypto.BlobDigest(data) != digest {
		return nil, cmp.Or(err, another("blob"))
	}
	return data, nil
}

// firstGood tries the copy of each member that agreed.
func (c *Client) firstGood(ctx context.Context, job knownJob, part string) (values.Outcome, []byte, error) {
	outcome, err := Ask[values.Outcome](ctx, c, "result", Parameters{"job": job.id.String()}, nil)
	if err != nil || outcome.Job != job.id || outcome.Vote == nil {
		return outcome, nil, cmp.Or(err, another("result"))
	}
	err = fault.NotFinished.In("job", "no %s was delivered", part)
	for _, delivered := range outcome.Delivered {
		address, voted := delivered.ResultDigest, outcome.Vote.Tag
		if part == "log" {
			address, voted = delivered.LogDigest, outcome.Vote.LogTag
		}
		var data []byte
		var tag values.Digest
		if data, err = c.blob(ctx, address); err == nil {
			data, tag, err = job.keys.Open(part, outcome.Agreement, delivered.Member, data)
		}
		if err == nil && hmac.Equal(tag[:], voted[:]) {
			return outcome, data, nil
		} else if err == nil {
			err = fault.BadCommitment.In("tag", "the copy of member %.8s is not what was agreed on", delivered.Member)
		} else if !errors.Is(err, fault.PeerError) && !errors.Is(err, fault.UnknownBlob) {
			break
		}
	}
	return outcome, nil, err
}
