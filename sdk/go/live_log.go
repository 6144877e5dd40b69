package quorate

import (
	"context"
	"iter"
	"strconv"
	"time"

	"quorate/values"
)

const lookEvery = 500 * time.Millisecond

// LiveText is a part of the live log, as one member says. The Skipped bytes before it are missing. Data may hold control
// characters.
type LiveText struct {
	Stream  string
	Skipped int64
	Data    []byte
}

// Follow yields the live log until the job has ended. Nobody has voted on it, and the last second is only in the result.
func (c *Client) Follow(ctx context.Context, job string) iter.Seq2[LiveText, error] {
	return func(yield func(LiveText, error) bool) {
		known, err := c.known(ctx, job)
		read := map[string]int64{"stdout": 0, "stderr": 0}
		for ; err == nil; err = pause(ctx, lookEvery) {
			place := Parameters{"job": known.id.String()}
			for stream, count := range read {
				place[stream] = strconv.FormatInt(count, 10)
			}
			var view values.LiveView
			if view, err = Ask[values.LiveView](ctx, c, "live", place, nil); err != nil {
				break
			}
			for _, part := range view.Parts {
				plain, fresh := known.live(view.Agreement, part), part.End-read[part.Stream]
				if size := int64(len(plain)); size > 0 && fresh > 0 {
					read[part.Stream] = part.End
					if !yield(LiveText{part.Stream, max(0, fresh-size), plain[max(0, size-fresh):]}, nil) {
						return
					}
				}
			}
			if view.Ended {
				return
			}
		}
		yield(LiveText{}, err)
	}
}

// live is empty for a part that does not open: a member must not be able to end the watching.
func (job knownJob) live(agreement string, part values.LivePart) []byte {
	under, _ := values.ParseDigest(agreement)
	member, _ := values.ParseDigest(part.Node)
	plain, _, _ := job.keys.Open("live", under, member, part.Data)
	return plain
}
