package quorate

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"strings"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/values"
)

const waitMs = 10_000

func endOf(view values.JobView) error {
	return cmp.Or(fault.Kind(view.Error), fault.JobFailed).In("job", "%s", cmp.Or(view.Detail, view.State))
}

// Status is the state of a job now.
func (c *Client) Status(ctx context.Context, job string) (values.JobView, error) {
	view, err := Ask[values.JobView](ctx, c, "status", Parameters{"job": job}, nil)
	if err == nil && !strings.HasPrefix(view.Job, job) {
		err = another("job")
	}
	return view, err
}

// List has the newest jobs first. The filter may have limit, state, text, since_ms, and the cursor in Next.
func (c *Client) List(ctx context.Context, filter Parameters) (values.JobList, error) {
	return Ask[values.JobList](ctx, c, "listing", filter, nil)
}

// Cancel returns once the program no longer runs anywhere.
func (c *Client) Cancel(ctx context.Context, job string) (values.JobView, error) {
	return Ask[values.JobView](ctx, c, "cancel", Parameters{"job": job}, nil)
}

// Receipt fetches the receipt of a job, for receipt.Verify.
func (c *Client) Receipt(ctx context.Context, job string) (*values.Receipt, error) {
	receipt, err := Ask[values.Receipt](ctx, c, "receipt", Parameters{"job": job}, nil)
	if err != nil || !strings.HasPrefix(crypto.Digest("job", receipt.Job.Body).String(), job) {
		return nil, cmp.Or(err, another("receipt"))
	}
	return &receipt, nil
}

// Wait returns the result once the job is settled. A program that failed has a result too. A job without one gives its
// fault.JobError. If a script has succeeded without a file or the network that it looked for, its result comes with
// fault.UnsentFiles. The context ends the waiting, and not the job.
func (c *Client) Wait(ctx context.Context, job string) (*Result, error) {
	known, err := c.known(ctx, job)
	if err == nil && known.keys != nil && known.keys.CanWrap() {
		// The process that submitted it may have died before the draw. A viewer may not help, but may wait.
		if err = c.giveKeys(ctx, known.keys, values.Draws{}); errors.Is(err, fault.NotAllowed) {
			err = nil
		}
	}
	for err == nil {
		var list values.JobList
		ask := values.Await{Jobs: []values.Digest{known.id}, WaitMs: waitMs, Final: true}
		if list, err = Ask[values.JobList](ctx, c, "wait", nil, ask); err != nil || len(list.Jobs) != 1 {
			err = cmp.Or(err, another("job"))
		} else if list.Jobs[0].Settled {
			return c.result(ctx, known, list.Jobs[0])
		}
	}
	return nil, err
}

// Watch yields the state at each change, until the job is settled. It goes on after a restart of the node.
func (c *Client) Watch(ctx context.Context, job string) iter.Seq2[values.JobView, error] {
	return func(yield func(values.JobView, error) bool) {
		done := false
		read := func(stream io.Reader) error {
			lines := bufio.NewScanner(stream)
			lines.Buffer(nil, mebibyte)
			var data []byte
			for !done && lines.Scan() {
				if rest, is := bytes.CutPrefix(lines.Bytes(), []byte("data:")); is {
					data = bytes.Clone(rest)
				} else if len(rest) == 0 && data != nil { // only the empty line shows that an event is whole
					var view values.JobView
					if err := values.DoorJSON.Unmarshal(data, &view); err != nil {
						return err
					}
					data, done = nil, !yield(view, nil) || view.Settled
				}
			}
			return nil
		}
		for !done {
			err := c.door.exchange(ctx, "events", Parameters{"job": job}, nil, read)
			if err == nil && !done {
				err = pause(ctx, firstPause)
			}
			if err != nil {
				yield(values.JobView{}, err)
				return
			}
		}
	}
}
