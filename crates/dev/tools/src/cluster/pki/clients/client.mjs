// Requests a URL, trusting only the given CA certificate.
import { readFileSync } from "node:fs";
import { get } from "node:https";

const [url, ca] = process.argv.slice(2);
get(url, { ca: readFileSync(ca) }, (response) => response.resume());
