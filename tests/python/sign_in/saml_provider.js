// A SAML provider for tests, built on Auth0's middleware. It authenticates everyone as alice.
// Usage: node saml_provider.js PORT ACS_URL ROLE,PROVIDER... in a folder with idp.pem and idp.key.
const fs = require("fs");
const express = require("express");
const samlp = require("samlp");

const [port, acs, ...roles] = process.argv.slice(2);
const AWS = "https://aws.amazon.com/SAML/Attributes/";

function profileMapper() {
  return {
    getClaims: () => ({ [`${AWS}Role`]: roles, [`${AWS}RoleSessionName`]: "alice" }),
    getNameIdentifier: () => ({ nameIdentifier: "alice" }),
  };
}
profileMapper.prototype.metadata = [];

const options = () => ({
  issuer: "urn:test:idp",
  cert: fs.readFileSync("idp.pem"),
  key: fs.readFileSync("idp.key"),
  audience: acs,
  recipient: acs,
  destination: acs,
  redirectEndpointPath: "/idp",
  profileMapper,
  getUserFromRequest: () => ({}),
  getPostURL: (_audience, _document, _request, done) => done(null, acs),
});

express()
  .get("/idp", (...call) => samlp.auth(options())(...call))
  .get("/metadata", samlp.metadata(options()))
  .get("/favicon.ico", (_, response) => response.sendStatus(204))
  .listen(port, "127.0.0.1");
