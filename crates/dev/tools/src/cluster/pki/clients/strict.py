"""Requests a URL with Python 3.13's default verification flags, also on older versions."""

import ssl
import sys
import urllib.request

url, ca = sys.argv[1:]
context = ssl.create_default_context(cafile=ca)
context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN | ssl.VERIFY_X509_STRICT
urllib.request.urlopen(url, context=context, timeout=30).close()
