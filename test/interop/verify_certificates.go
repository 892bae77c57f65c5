// Verifies certificates with Go's crypto/x509, and prints one line for each failure.
//
//	go run verify_certificates.go CA FILE[=HOST]...
package main

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"strings"
)

func load(path string) (*x509.Certificate, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%s is not a PEM file", path)
	}
	return x509.ParseCertificate(block.Bytes)
}

func verify(caPath, path, host string) error {
	ca, err := load(caPath)
	if err != nil {
		return err
	}
	certificate, err := load(path)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	usage := x509.ExtKeyUsageServerAuth
	if host == "" {
		usage = x509.ExtKeyUsageClientAuth
	}
	_, err = certificate.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}

func main() {
	for _, argument := range os.Args[2:] {
		path, host, _ := strings.Cut(argument, "=")
		if err := verify(os.Args[1], path, host); err != nil {
			fmt.Println(argument, err)
		}
	}
}
