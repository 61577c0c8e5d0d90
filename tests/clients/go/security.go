package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// security returns the options for a file with librdkafka's keys for TLS and SASL.
func security(file string) []kgo.Opt {
	content, err := os.ReadFile(file)
	check(err)
	config := map[string]string{}
	for line := range strings.Lines(string(content)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		config[key] = value
	}
	var options []kgo.Opt
	protocol := strings.ToUpper(config["security.protocol"])
	if strings.HasSuffix(protocol, "SSL") {
		options = append(options, kgo.DialTLSConfig(tlsConfig(config)))
	}
	if strings.HasPrefix(protocol, "SASL") {
		options = append(options, kgo.SASL(mechanism(config)))
	}
	return options
}

func tlsConfig(config map[string]string) *tls.Config {
	authority, err := os.ReadFile(config["ssl.ca.location"])
	check(err)
	result := &tls.Config{RootCAs: x509.NewCertPool()}
	result.RootCAs.AppendCertsFromPEM(authority)
	if key, ok := config["ssl.key.location"]; ok {
		certificate, err := tls.LoadX509KeyPair(config["ssl.certificate.location"], key)
		check(err)
		result.Certificates = []tls.Certificate{certificate}
	}
	return result
}

func mechanism(config map[string]string) sasl.Mechanism {
	user, password := config["sasl.username"], config["sasl.password"]
	salted := scram.Auth{User: user, Pass: password, IsToken: config["sasl.tokenauth"] == "true"}
	chosen, ok := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: user, Pass: password}.AsMechanism(),
		"SCRAM-SHA-256": salted.AsSha256Mechanism(),
		"SCRAM-SHA-512": salted.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: config["sasl.oauthbearer.config"]}.AsMechanism(),
	}[config["sasl.mechanism"]]
	if !ok {
		fail("unknown sasl.mechanism " + config["sasl.mechanism"])
	}
	return chosen
}

func logins() {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		var bootstrap, file, topic string
		var count int
		_, err := fmt.Sscan(lines.Text(), &bootstrap, &file, &topic, &count)
		check(err)
		if err := produceAs(bootstrap, file, topic, count); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
	check(lines.Err())
}

func produceAs(bootstrap, file, topic string, count int) error {
	c := client(bootstrap, security(file)...)
	defer c.Close()
	// A producer retries a failed login for ever.
	if err := c.Ping(context.Background()); err != nil {
		return err
	}
	for range count {
		record := &kgo.Record{Topic: topic, Value: []byte("value")}
		if err := c.ProduceSync(context.Background(), record).FirstErr(); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}
