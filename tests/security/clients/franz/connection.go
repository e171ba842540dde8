package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// connection turns a file of KEY=VALUE lines into client options.
func connection(file string) []kgo.Opt {
	settings := map[string]string{}
	for _, line := range strings.Split(string(must(os.ReadFile(file))), "\n") {
		key, value, _ := strings.Cut(line, "=")
		settings[key] = value
	}
	secured := &tls.Config{RootCAs: x509.NewCertPool()}
	secured.RootCAs.AppendCertsFromPEM(must(os.ReadFile(settings["ca"])))
	options := []kgo.Opt{kgo.SeedBrokers(settings["bootstrap.servers"])}
	if store := settings["secret"]; settings["mechanism"] == "mTLS" {
		secured.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(store, store))}
	} else {
		options = append(options, kgo.SASL(mechanism(settings)))
	}
	return append(options, kgo.DialTLSConfig(secured))
}

func mechanism(settings map[string]string) sasl.Mechanism {
	user, secret := settings["user"], settings["secret"]
	switch settings["mechanism"] {
	case "PLAIN":
		return plain.Auth{User: user, Pass: secret}.AsMechanism()
	case "SCRAM-SHA-256":
		return scram.Auth{User: user, Pass: secret}.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		return scram.Auth{User: user, Pass: secret}.AsSha512Mechanism()
	case "token":
		return scram.Auth{User: user, Pass: secret, IsToken: true}.AsSha512Mechanism()
	case "OAUTHBEARER":
		return oauth.Auth{Token: secret}.AsMechanism()
	case "GSSAPI":
		krb5 := must(config.Load(os.Getenv("KRB5_CONFIG")))
		login := client.NewWithKeytab(user, krb5.LibDefaults.DefaultRealm, must(keytab.Load(secret)), krb5)
		return kerberos.Auth{Client: login, Service: settings["service"], PersistAfterAuth: true}.AsMechanism()
	}
	panic("unknown mechanism " + settings["mechanism"])
}
