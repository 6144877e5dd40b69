module mldsa-key

go 1.25

require github.com/cloudflare/circl v1.6.3

require golang.org/x/sys v0.28.0 // indirect
