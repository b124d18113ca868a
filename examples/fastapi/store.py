"""The parts of the service that have nothing to do with Tidegate: its data and its sign-in."""

import dataclasses
from collections.abc import Iterator
from typing import Annotated

from fastapi import Depends, HTTPException
from fastapi.security import HTTPAuthorizationCredentials, HTTPBearer
from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column


@dataclasses.dataclass
class Customer:
    name: str
    plan: str


# A real service would look up a session or verify a token.
CUSTOMERS = {"carol-token": Customer("carol", "pro"), "dave-token": Customer("dave", "free")}


def current_customer(
    bearer: Annotated[HTTPAuthorizationCredentials, Depends(HTTPBearer())],
) -> Customer:
    if bearer.credentials not in CUSTOMERS:
        raise HTTPException(401)
    return CUSTOMERS[bearer.credentials]


class Base(DeclarativeBase):
    pass


class Document(Base):
    __tablename__ = "documents"

    id: Mapped[int] = mapped_column(primary_key=True)
    title: Mapped[str]
    owner: Mapped[str]
    visibility: Mapped[str | None]


engine = create_engine("sqlite:///documents.db")
Base.metadata.create_all(engine)
with Session(engine) as session, session.begin():
    if session.get(Document, 1) is None:
        session.add(Document(id=1, title="Carol's diary", owner="carol"))
        session.add(Document(id=2, title="Dave's notes", owner="dave"))
        session.add(Document(id=3, title="Welcome", owner="staff", visibility="public"))
        session.add(Document(id=4, title="Pro tips", owner="staff", visibility="pro"))


def open_session() -> Iterator[Session]:
    with Session(engine) as session:
        yield session


Db = Annotated[Session, Depends(open_session)]
