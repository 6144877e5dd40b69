package attestation

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"math/big"
	"regexp"
	"slices"

	"quorate/fault"
	"quorate/internal/lists"
	"quorate/internal/must"
)

// Roots has the names of trusted roots, by the SHA-256 of their keys in hex.
type Roots = map[string]string

// The contents of object identifiers, in hex.
const ecdsa256, ecdsa384, rsaPSS, constraints, keyUsage = "2a8648ce3d040302", "2a8648ce3d040303", "2a864886f70d01010a", "551d13", "551d0f"

var (
	p256Key = regexp.MustCompile(`^3059301306072a8648ce3d020106082a8648ce3d030107034200(04.{128})$`)
	p384Key = regexp.MustCompile(`^3076301006072a8648ce3d020106052b81040022036200(04.{192})$`)
	rsaKey  = regexp.MustCompile(`^30820222300d06092a864886f70d01010105000382020f003082020a0282020100([89a-f].{523}.{500})0203010001$`)
)

type issued struct {
	signed, signature, issuer []byte
	algorithm                 string
	beginsMs, endsMs          int64
}

type certificate struct {
	issued
	serial, subject, key []byte
	extensions           map[string][]byte
	isAuthority          bool
}

func (i issued) holdsAt(nowMs int64) bool { return i.beginsMs <= nowMs && nowMs <= i.endsMs }

func (c certificate) fingerprint() string {
	sum := sha256.Sum256(c.key)
	return hex.EncodeToString(sum[:])
}

// keyPart returns the point or the modulus of a key of this form, or nothing.
func (c certificate) keyPart(form *regexp.Regexp) []byte {
	if found := form.FindStringSubmatch(hex.EncodeToString(c.key)); found != nil {
		return must.Get(hex.DecodeString(found[1]))
	}
	return nil
}

func (i issued) isFrom(issuer certificate) bool {
	if !bytes.Equal(i.issuer, issuer.subject) {
		return false
	}
	short, long := sha256.Sum256(i.signed), sha512.Sum384(i.signed)
	switch i.algorithm {
	case ecdsa256:
		key, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), issuer.keyPart(p256Key))
		return err == nil && ecdsa.VerifyASN1(key, short[:], i.signature)
	case ecdsa384:
		key, err := ecdsa.ParseUncompressedPublicKey(elliptic.P384(), issuer.keyPart(p384Key))
		return err == nil && ecdsa.VerifyASN1(key, long[:], i.signature)
	case rsaPSS:
		key := rsa.PublicKey{N: new(big.Int).SetBytes(issuer.keyPart(rsaKey)), E: 65537}
		return key.N.Sign() > 0 && rsa.VerifyPSS(&key, crypto.SHA384, long[:], i.signature, &rsa.PSSOptions{SaltLength: 48}) == nil
	}
	return false
}

func issuedOf(envelope []item, inner, issuer item, dates []item) issued {
	signature := envelope[2].content(tagBits)
	readable(bytes.HasPrefix(signature, []byte{0}) && bytes.Equal(inner.whole, envelope[1].whole))
	algorithm := hex.EncodeToString(inner.items(1, 2)[0].content(tagOID))
	return issued{envelope[0].whole, signature[1:], issuer.whole, algorithm, dates[0].timeMs(), dates[1].timeMs()}
}

func certificateOf(data []byte) certificate {
	envelope := read(data).items(3, 3)
	body := envelope[0].items(7, 8)
	readable(hex.EncodeToString(body[0].whole) == "a003020102")
	found := certificate{
		issued: issuedOf(envelope, body[2], body[3], body[4].items(2, 2)),
		serial: body[1].content(tagInteger), subject: body[5].whole, key: body[6].whole,
	}
	if len(body) == 8 {
		found.extensions = extensionsOf(body[7].itemsUnder(0xa3, 1, 1)[0])
	}
	if said, has := found.extensions[constraints]; has {
		parts := read(said).items(0, many)
		found.isAuthority = len(parts) > 0 && string(parts[0].whole) == "\x01\x01\xff"
	}
	return found
}

func extensionsOf(listed item) map[string][]byte {
	found := map[string][]byte{}
	for _, extension := range listed.items(0, many) {
		parts := extension.items(2, 3)
		name := hex.EncodeToString(parts[0].content(tagOID))
		critical := len(parts) == 3 && string(parts[1].content(tagBoolean)) != "\x00"
		_, twice := found[name]
		readable(!twice && (!critical || name == constraints || name == keyUsage))
		found[name] = parts[len(parts)-1].content(tagOctets)
	}
	return found
}

// chainOf returns the chip's certificate, its signer's, and that of a trusted root. Dates are not checked yet.
func chainOf(certificates [][]byte, roots Roots) []certificate {
	var pool []certificate
	for at, data := range certificates {
		if !slices.ContainsFunc(certificates[:at], func(earlier []byte) bool { return bytes.Equal(earlier, data) }) {
			pool = append(pool, certificateOf(data))
		}
	}
	links := lists.Filter(pool, func(one certificate) bool { return !one.isAuthority })
	must.Be(len(links) == 1, fault.MissingCollateral, "", "there is not exactly one certificate of a chip")
	for len(links) < 3 {
		at := slices.IndexFunc(pool, func(one certificate) bool { return one.isAuthority && links[len(links)-1].isFrom(one) })
		must.Be(at >= 0, fault.ForeignChain, "", "a certificate is not signed by the issuer that it names")
		links = append(links, pool[at])
	}
	root := links[2]
	trusted := roots[root.fingerprint()] != "" && root.isFrom(root) && !bytes.Equal(links[1].key, root.key)
	must.Be(trusted, fault.ForeignChain, "", "the certificates do not lead to a trusted root")
	return links
}

func checkRevocations(data []byte, issuer, below certificate, nowMs int64) {
	envelope := read(data).items(3, 3)
	body := envelope[0].items(5, 7)
	listing := issuedOf(envelope, body[1], body[2], body[3:5])
	must.Be(listing.isFrom(issuer), fault.ForeignChain, "", "a list of revocations is not signed by the root")
	if len(body) > 5 && body[5].tag == tagSequence {
		serials := lists.Map(body[5].items(0, many), func(one item) string { return string(one.items(2, 3)[0].content(tagInteger)) })
		must.Be(!slices.Contains(serials, string(below.serial)), fault.RevokedEvidence, "", "the vendor has revoked a certificate")
	}
	must.Be(listing.holdsAt(nowMs), fault.StaleEvidence, "", "a list of revocations does not hold at that time")
}
