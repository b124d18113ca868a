"""A document service whose customers are authorized by Tidegate. See README.md."""

from typing import Annotated

from fastapi import Body, Depends, FastAPI, HTTPException
from sqlalchemy import select
from tidegate import Client, Subject
from tidegate.fastapi import Identity, Permissions
from tidegate.sqlalchemy import to_filter

from store import Customer, Db, Document, current_customer

ROLE = "arn:aws:iam::000000000001:role/customer"
PREFIX = "arn:aws:docs::000000000001:document/"
# Checks send these attributes as they are, so that they agree with the list filter.
TAGS = {"owner": Document.owner, "visibility": Document.visibility}


def identify(customer: Annotated[Customer, Depends(current_customer)]) -> Identity:
    return {"principal": ROLE, "subject": Subject(customer.name, {"plan": customer.plan})}


Auth = Annotated[Permissions, Permissions.depends(Client(), identify)]
app = FastAPI()


def load(db: Db, auth: Auth, action: str, id: int) -> Document:
    document = db.get(Document, id)
    if document is None:
        raise HTTPException(404)
    auth.require(action, f"{PREFIX}{id}", tags={tag: getattr(document, tag) for tag in TAGS})
    return document


@app.get("/documents")
def list_documents(db: Db, auth: Auth) -> list[str]:
    allowed = to_filter(auth.plan("docs:Read", PREFIX), name=Document.id, tags=TAGS)
    return list(db.scalars(select(Document.title).where(allowed).order_by(Document.id)))


@app.get("/documents/{id}")
def read_document(id: int, db: Db, auth: Auth) -> str:
    return load(db, auth, "docs:Read", id).title


@app.put("/documents/{id}")
def rename_document(id: int, title: Annotated[str, Body(embed=True)], db: Db, auth: Auth) -> str:
    load(db, auth, "docs:Edit", id).title = title
    db.commit()
    return title
