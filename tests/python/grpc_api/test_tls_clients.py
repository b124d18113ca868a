"""The certificates of a development cluster pass the default TLS checks of common clients."""

import os
import pathlib
import subprocess
import sys

import pytest

from support.cluster import NODES
from support.tools import REPOSITORY, require

pytestmark = pytest.mark.replicated


# The status of an unsigned request. Receiving it proves that the handshake succeeded.
UNSIGNED_STATUS = "403"
# A certificate that did not sign the cluster's certificates.
OTHER_CA = REPOSITORY / "tests/python/aws_api/expired.pem"

# Each program takes the CA file and the URLs, and prints the status of each response.
SSL = """
import http.client, ssl, sys, urllib.parse
for url in sys.argv[2:]:
    tls = ssl.create_default_context(cafile=sys.argv[1])
    tls.verify_flags |= ssl.VERIFY_X509_STRICT  # the default since Python 3.13
    connection = http.client.HTTPSConnection(urllib.parse.urlsplit(url).netloc, context=tls)
    connection.request("GET", "/")
    print(connection.getresponse().status)
"""
REQUESTS = """
import requests, sys
for url in sys.argv[2:]:
    print(requests.get(url, verify=sys.argv[1]).status_code)
"""
HTTPX = """
import httpx, ssl, sys
for url in sys.argv[2:]:
    print(httpx.get(url, verify=ssl.create_default_context(cafile=sys.argv[1])).status_code)
"""
URLLIB3 = """
import sys, urllib3
for url in sys.argv[2:]:
    print(urllib3.PoolManager(ca_certs=sys.argv[1], retries=False).request("GET", url).status)
"""
NODE = """
const [ca, ...urls] = process.argv.slice(1);
const options = { ca: require("fs").readFileSync(ca) };
for (const url of urls) require("https").get(url, options, (response) => {
  console.log(response.statusCode);
  response.resume();
});
"""
GO = """
package main

import ("crypto/tls"; "crypto/x509"; "fmt"; "log"; "net/http"; "os")

func main() {
	pem, _ := os.ReadFile(os.Args[1])
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	for _, url := range os.Args[2:] {
		response, err := client.Get(url)
		if err != nil { log.Fatal(err) }
		fmt.Println(response.StatusCode)
	}
}
"""
JAVA = """
import java.io.FileInputStream;
import java.net.URL;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.*;

class Client {
    public static void main(String[] args) throws Exception {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        CertificateFactory factory = CertificateFactory.getInstance("X.509");
        store.setCertificateEntry("ca", factory.generateCertificate(new FileInputStream(args[0])));
        TrustManagerFactory trust =
            TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        SSLContext tls = SSLContext.getInstance("TLS");
        tls.init(null, trust.getTrustManagers(), null);
        for (int at = 1; at < args.length; at++) {
            HttpsURLConnection connection = (HttpsURLConnection) new URL(args[at]).openConnection();
            connection.setSSLSocketFactory(tls.getSocketFactory());
            System.out.println(connection.getResponseCode());
        }
    }
}
"""

PYTHON_CLIENTS = {"ssl": SSL, "requests": REQUESTS, "httpx": HTTPX, "urllib3": URLLIB3}


def client_command(name: str, folder: pathlib.Path) -> list:
    if name in PYTHON_CLIENTS:
        return [sys.executable, "-c", PYTHON_CLIENTS[name]]
    require(name)
    if name == "curl":
        return [
            "curl",
            "--silent",
            "--show-error",
            "--fail-early",
            "--write-out",
            "%{http_code}\n",
            "--cacert",
        ]
    if name == "node":
        return ["node", "-e", NODE]
    if name == "go":
        (folder / "client.go").write_text(GO)
        return ["go", "run", folder / "client.go"]
    # Running a source file needs a JDK.
    require("javac")
    (folder / "Client.java").write_text(JAVA)
    # The optimizing compiler would only double the CPU time of so short a program.
    return ["java", "-XX:TieredStopAtLevel=1", folder / "Client.java"]


def run(command: list, ca, urls: list[str]) -> subprocess.CompletedProcess:
    if command[0] == "curl":
        urls = [arg for url in urls for arg in ("--output", os.devnull, url)]
    return subprocess.run([*command, ca, *urls], capture_output=True, text=True)


@pytest.mark.parametrize("name", [*PYTHON_CLIENTS, "curl", "node", "go", "java"])
def test_client_verifies_nodes_with_cluster_ca(cluster, tmp_path, name):
    command = client_command(name, tmp_path)
    addresses = [cluster.endpoint(node)["aws"] for node in NODES]
    urls = addresses + [address.replace("127.0.0.1", "localhost") for address in addresses]
    result = run(command, cluster.profile["ca"], urls)
    assert result.returncode == 0, result.stderr
    assert (result.stdout + result.stderr).split() == [UNSIGNED_STATUS] * len(urls)
    # Confirm that the client actually verifies certificates.
    assert run(command, OTHER_CA, urls[:1]).returncode != 0
