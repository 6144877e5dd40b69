package quorate

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/values"
)

// AddData seals files, by their paths, and sends them to the node once for many jobs. Keep the answer, and keep it
// secret: it has their key, and nothing else names the set.
func (c *Client) AddData(ctx context.Context, files map[string][]byte) (data values.DataSet, err error) {
	var whole []byte
	for _, path := range slices.Sorted(maps.Keys(files)) {
		data.Files = append(data.Files, values.DataFile{Path: path, SizeBytes: int64(len(files[path]))})
		whole = append(whole, files[path]...)
	}
	data.Key = values.Digest(crypto.Random())
	chunks := crypto.SealData(data.Key[:], whole)
	for _, chunk := range chunks {
		data.Chunks = append(data.Chunks, crypto.BlobDigest(chunk))
	}
	if err = must.Try(func() {
		must.Be(len(files) > 0, fault.InvalidField, "files", "there are none")
		checked(values.RunInput{Workspace: values.Workspace{Data: []values.DataSet{data}}, Inputs: [][]byte{nil}})
	}); err != nil {
		return values.DataSet{}, err
	}
	_, err = Ask[[]byte](ctx, c, "hold_data", nil, values.DataOrder{Label: labelOf(data), Chunks: crypto.ChunkList(data)})
	digest := crypto.UseOf(data).Digest.String()
	for number := 0; err == nil && number < len(chunks); number++ {
		_, err = Ask[[]byte](ctx, c, "put_chunk", Parameters{"digest": digest, "number": strconv.Itoa(number)}, chunks[number])
	}
	if err != nil {
		_ = c.RemoveData(context.WithoutCancel(ctx), data) // or the node would keep its room for ever
		return values.DataSet{}, err
	}
	return data, nil
}

// RemoveData lets the node delete a set of AddData, as soon as no job needs it.
func (c *Client) RemoveData(ctx context.Context, data values.DataSet) error {
	_, err := Ask[[]byte](ctx, c, "release_data", Parameters{"label": labelOf(data).String()}, nil)
	return err
}

func labelOf(data values.DataSet) values.Digest { return crypto.Digest("data label", data.Key[:]) }
