"""The slow checks of the TypeScript client."""

from support.tools import REPOSITORY
from support.typescript import CLIENT, built, install, run, run_page_in


def test_postgresql_filters():
    run("node", "--test", "--test-name-pattern=^PostgreSQL", "test/sql.test.js", cwd=built().name)


def test_formatting():
    run("npm", "exec", "--offline", "--", "prettier", "--check", ".", cwd=CLIENT)


def test_guide(tidegate, tmp_path):
    install(tmp_path, "@aws-sdk/client-iam")
    run_page_in(REPOSITORY / "docs/guides/client-typescript.md", tmp_path, tidegate)
