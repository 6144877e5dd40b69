package values

import (
	"bytes"
	"encoding/binary"
	"math"
	"reflect"
	"slices"
	"unicode/utf8"

	"quorate/fault"
	"quorate/internal/must"
)

const (
	majorUnsigned = iota
	majorNegative
	majorBytes
	majorText
	majorList
	majorMap
)

const cborFalse, cborTrue, cborNull = 0xf4, 0xf5, 0xf6

// Encode returns the one byte form of a value. It checks nothing; Check does.
func Encode(value Value) []byte {
	return appendMap(nil, reflect.Indirect(reflect.ValueOf(value)), true)
}

// Equal reports whether two values have the same bytes.
func Equal(one, other Value) bool { return bytes.Equal(Encode(one), Encode(other)) }

// Check returns the error that a reader of this value would get.
func Check[V Value](value V) error {
	_, err := Decode[V](Encode(value))
	return err
}

// Decode reads a value. Bytes that are not its one form give a fault.MalformedBytes.
func Decode[V Value](data []byte) (value V, err error) {
	err = DecodeInto(data, any(&value).(Value))
	return value, err
}

// DecodeInto is Decode into a pointer.
func DecodeInto(data []byte, into Value) error { return DecodeAs(data, into, math.MaxInt64) }

// DecodeAs is DecodeInto, but refuses a field that came after this protocol.
func DecodeAs(data []byte, into Value, protocol int64) error {
	if most := SizeMax(into); len(data) > most {
		return fault.MalformedBytes.In("size", "%d bytes", len(data)).WithLimit("%d bytes", most)
	}
	return must.Try(func() {
		source := reader{left: data, items: described().ItemsMax, field: "encoding", protocol: protocol}
		source.readMap(reflect.ValueOf(into).Elem(), true)
		must.Be(len(source.left) == 0, fault.MalformedBytes, "encoding", "bytes after the value")
	})
}

// DecodeState reads the state of a contract.
func DecodeState(data []byte) (map[string][]byte, error) {
	entries := map[string][]byte{}
	return entries, must.Try(func() {
		source := reader{left: data, items: math.MaxInt, field: "state"}
		for range source.head(majorMap) {
			key := string(source.take(source.head(majorBytes)))
			entries[key] = source.take(source.head(majorBytes))
		}
		source.need(len(source.left) == 0, "bytes after the state")
	})
}

// PeekNumber returns the integer under one key of a map with any fields, or 0.
func PeekNumber(data []byte, key string) int64 { return peek(data, key, majorUnsigned) }

// PeekLength is PeekNumber for the length of bytes.
func PeekLength(data []byte, key string) int64 { return peek(data, key, majorBytes) }

func peek(data []byte, key string, major byte) (found int64) {
	_ = must.Try(func() {
		source := reader{left: data, items: math.MaxInt}
		for range source.head(majorMap) {
			if source.text() == key {
				found = source.head(major)
				return
			}
			source.skip()
		}
	})
	return found
}

func appendHead(out []byte, major byte, number uint64) []byte {
	switch first := major << 5; {
	case number < 24:
		return append(out, first|byte(number))
	case number <= math.MaxUint8:
		return append(out, first|24, byte(number))
	case number <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(out, first|25), uint16(number))
	case number <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(out, first|26), uint32(number))
	default:
		return binary.BigEndian.AppendUint64(append(out, first|27), number)
	}
}

func appendText(out []byte, text string) []byte {
	return append(appendHead(out, majorText, uint64(len(text))), text...)
}

// No field has a name of one letter, so the version always comes first.
func appendMap(out []byte, item reflect.Value, outermost bool) []byte {
	shape := layoutOf(item.Type())
	entries := slices.DeleteFunc(slices.Clone(shape.entries), func(field entry) bool {
		return field.form.isLater() && field.form.leavesOut(item.Field(field.index))
	})
	if outermost {
		out = appendText(appendHead(out, majorMap, uint64(len(entries)+1)), "v")
		out = appendHead(out, majorUnsigned, described().Version)
	} else {
		out = appendHead(out, majorMap, uint64(len(entries)))
	}
	for _, field := range entries {
		if out = appendText(out, field.name); field.form == nil {
			out = appendText(out, shape.Noun)
		} else {
			out = appendItem(out, item.Field(field.index))
		}
	}
	return out
}

func bytesOf(item reflect.Value) ([]byte, bool) {
	switch item.Type() {
	case reflect.TypeFor[Digest]():
		digest := item.Interface().(Digest)
		return digest[:], true
	case reflect.TypeFor[[]byte]():
		return item.Bytes(), true
	}
	return nil, false
}

func appendItem(out []byte, item reflect.Value) []byte {
	if data, is := bytesOf(item); is {
		return append(appendHead(out, majorBytes, uint64(len(data))), data...)
	}
	switch item.Kind() {
	case reflect.Struct:
		return appendMap(out, item, false)
	case reflect.String:
		return appendText(out, item.String())
	case reflect.Bool:
		if item.Bool() {
			return append(out, cborTrue)
		}
		return append(out, cborFalse)
	case reflect.Int64:
		if item.Int() < 0 {
			return appendHead(out, majorNegative, uint64(^item.Int()))
		}
		return appendHead(out, majorUnsigned, uint64(item.Int()))
	case reflect.Pointer:
		if item.IsNil() {
			return append(out, cborNull)
		}
		return appendItem(out, item.Elem())
	}
	out = appendHead(out, majorList, uint64(item.Len()))
	for at := range item.Len() {
		out = appendItem(out, item.Index(at))
	}
	return out
}

type reader struct {
	left     []byte
	items    int
	field    string
	protocol int64
}

func (r *reader) need(holds bool, what string) {
	if !holds {
		must.OK(fault.MalformedBytes.In(r.field, "%s", what))
	}
}

func (r *reader) take(size int64) []byte {
	r.need(size <= int64(len(r.left)), "cut short")
	taken := r.left[:size:size]
	r.left = r.left[size:]
	return taken
}

func (r *reader) peek() byte {
	r.need(len(r.left) > 0, "cut short")
	return r.left[0]
}

func (r *reader) first() byte {
	r.items--
	r.need(r.items >= 0, "too many items")
	return r.take(1)[0]
}

func (r *reader) head(major byte) int64 {
	first := r.first()
	r.need(first>>5 == major && first&31 < 28, "of another type")
	number := uint64(first & 31)
	if number >= 24 {
		var wide [9]byte
		size := int64(1) << (number - 24)
		copy(wide[8-size:], r.take(size))
		number = binary.BigEndian.Uint64(wide[:])
		r.need(appendHead(wide[:0], major, number)[0] == first, "not the shortest form")
	}
	r.need(number <= math.MaxInt64, "out of range")
	return int64(number)
}

func (r *reader) text() string { return string(r.take(r.head(majorText))) }

func (r *reader) skip() {
	for left := int64(1); left > 0; left-- {
		major := r.peek() >> 5
		switch number := r.head(major); major {
		case majorBytes, majorText:
			r.take(number)
		case majorList, majorMap:
			r.need(number <= int64(len(r.left)), "cut short")
			if left += number; major == majorMap {
				left += number
			}
		}
	}
}

func (r *reader) bounded(length int64, of *form) int64 {
	r.need(length >= int64(of.LengthMin), "too short")
	if of.LengthMax != nil && length > int64(*of.LengthMax) {
		must.OK(fault.MalformedBytes.In(r.field, "a length of %d", length).WithLimit("%d", *of.LengthMax))
	}
	return length
}

func (r *reader) readMap(into reflect.Value, outermost bool) {
	shape, size := layoutOf(into.Type()), r.head(majorMap)
	if outermost {
		size--
		r.need(r.text() == "v" && uint64(r.head(majorUnsigned)) == described().Version, "another version")
	}
	for _, field := range shape.entries {
		r.field = field.name
		if field.form.isLater() && (size <= 0 || !bytes.HasPrefix(r.left, appendText(nil, field.name))) {
			field.form.setDefault(into.Field(field.index))
			continue
		}
		size--
		if r.need(size >= 0 && r.text() == field.name, "missing, or out of order"); field.form == nil {
			r.need(r.text() == shape.Noun, "another noun")
		} else {
			r.read(into.Field(field.index), field.form)
			r.need(!field.form.leavesOut(into.Field(field.index)), "a default is written out")
			r.need(field.form.Since <= r.protocol, "of a protocol that is not in force")
		}
	}
	r.need(size == 0, "other fields")
	if ruled, has := into.Addr().Interface().(interface{ rules() }); has {
		ruled.rules()
	}
}

func (r *reader) integer(of *form) int64 {
	var number int64
	if r.peek()>>5 == majorNegative {
		number = ^r.head(majorNegative)
	} else {
		number = r.head(majorUnsigned)
	}
	if number < of.Least || number > of.Most {
		must.OK(fault.MalformedBytes.In(r.field, "%d", number).WithLimit("%d to %d", of.Least, of.Most))
	}
	return number
}

func (r *reader) read(into reflect.Value, of *form) {
	switch of.Form {
	case "map":
		r.readMap(into, false)
	case "boolean":
		first := r.first()
		r.need(first == cborFalse || first == cborTrue, "of another type")
		into.SetBool(first == cborTrue)
	case "integer":
		into.SetInt(r.integer(of))
	case "bytes":
		into.Set(reflect.ValueOf(bytes.Clone(r.take(r.bounded(r.head(majorBytes), of)))).Convert(into.Type()))
	case "text", "word":
		text := r.text()
		r.need(utf8.ValidString(text), "not UTF-8")
		r.need(of.Form == "text" || slices.Contains(of.Words, text), "an unknown word")
		r.bounded(int64(utf8.RuneCountInString(text)), of)
		into.SetString(text)
	case "list":
		// The list grows item by item, so that a false length takes no memory.
		into.SetZero()
		for at := range int(r.bounded(r.head(majorList), of)) {
			into.Grow(1)
			into.SetLen(at + 1)
			r.read(into.Index(at), of.Of)
		}
	case "tuple":
		r.need(r.head(majorList) == int64(len(of.Items)), "another length")
		for at, item := range of.Items {
			r.read(into.Index(at), item)
		}
	case "optional":
		if into.SetZero(); r.peek() == cborNull {
			r.first()
		} else {
			into.Set(reflect.New(into.Type().Elem()))
			r.read(into.Elem(), of.Of)
		}
	}
}
