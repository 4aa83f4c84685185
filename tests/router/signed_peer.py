"""A connection to a router that checks signatures, and requests that botocore has signed."""

from pathlib import Path

import orjson
from botocore.auth import SigV4Auth, SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as BotoCredentials
from http_peer import Peer

from access.signing import Credentials
from router.access.files import AccessFiles
from router.access.gate import Gate
from router.access.recordings import Recordings
from runtime.clock import ManualClock, SystemClock

ALICE = Credentials("AKIAALICE", "the-secret-of-alice")
BOB = Credentials("AKIABOB", "the-secret-key-of-bob")
GET_ITEM = {"X-Amz-Target": "DynamoDB_20120810.GetItem", "Content-Type": "application/x-amz-json-1.0"}
FORM = {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}
BODY = b'{"TableName":"t"}'
ACCESS = f"""\
session_secret: {"s" * 32}
users:
  alice: {{access_keys: [{{id: {ALICE.access_key}, secret: {ALICE.secret}}}]}}
  bob: {{access_keys: [{{id: {BOB.access_key}, secret: {BOB.secret}}}]}}
roles:
  reader:
    max_session_s: 7200
    trust_policy:
      Version: "2012-10-17"
      Statement:
        - Effect: Allow
          Action: sts:AssumeRole
          Principal: {{AWS: ["arn:aws:iam::000000000000:user/alice", "arn:aws:iam::000000000000:role/reader"]}}
          Condition: {{StringEquals: {{"sts:ExternalId": agreed}}}}
"""


class ClockFromNow(ManualClock):
    """Starts at the real time, which botocore signs with."""

    def __init__(self) -> None:
        super().__init__()
        self.offset_ms = SystemClock.wall_ms() - super().wall_ms()

    def wall_ms(self) -> int:
        return super().wall_ms() + self.offset_ms


def signed(credentials=ALICE, body=BODY, headers=GET_ITEM, service="dynamodb", path="/", method="POST", expires_s=0):
    """The bytes of a request. With `expires_s`, it is presigned."""
    request = AWSRequest(method, f"http://db.test{path}", headers=dict(headers), data=body)
    keys = BotoCredentials(credentials.access_key, credentials.secret, credentials.token or None)
    region = "eu-west-1"
    signer = SigV4QueryAuth(keys, service, region, expires_s) if expires_s else SigV4Auth(keys, service, region)
    signer.add_auth(request)
    lines = [f"{method} {request.url.removeprefix('http://db.test')} HTTP/1.1", "Host: db.test"]
    lines += [f"{name}: {value}" for name, value in request.headers.items()]
    return "\r\n".join([*lines, f"Content-Length: {len(body)}", "", ""]).encode() + body


class SignedPeer(Peer):
    def __init__(self, directory: Path, link: str = "", **options) -> None:
        self.file = directory / "access.yaml"
        self.file.write_text(ACCESS)
        self.access, clock = AccessFiles(str(self.file)), options.pop("clock", None) or ClockFromNow()
        self.recordings = Recordings(self.access, lambda caller, needs: None, clock)
        self.gate = Gate(self.access, clock, is_tls=True, link=link, recording_of=self.recordings.find)
        super().__init__(clock=clock, gate=self.gate, recordings=self.recordings, **options)

    def reload(self, text: str) -> None:
        self.file.write_text(text)
        assert (self.access.poll(), self.access.poll()) == (False, True)
        self.access.changed()

    def round_trip(self, request: bytes) -> tuple[int, bytes]:
        self.transport.written.clear()
        self.send(request)
        ((status, _headers, body),) = self.responses()
        return status, body

    def error(self, request: bytes) -> str:
        """Send the request. Returns `Code: message`, or an empty string if it reached the operations."""
        before = len(self.handler.calls)
        status, body = self.round_trip(request)
        if len(self.handler.calls) > before:
            return ""
        assert status == 400
        error = orjson.loads(body)
        return f"{error['__type'].partition('#')[2]}: {error.get('message') or error['Message']}"

    @property
    def caller(self):
        return self.handler.calls[-1].caller
