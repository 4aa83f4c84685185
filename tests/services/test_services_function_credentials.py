"""A function finds the developer's AWS credentials only if its definition passes them."""

from pathlib import Path

import pytest
from botocore.exceptions import ProfileNotFound
from botocore.session import Session

from services.triggers.programs import program_of
from topology.settings.functions import FunctionSettings
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit

ARN = "arn:aws:lambda:us-east-1:000000000000:function:f"
OPEN, SECURE = "", "security: {access_file: /access.yaml}"
CREDENTIAL_SOURCES = """
    AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN AWS_SECURITY_TOKEN AWS_ACCESS_KEY AWS_SECRET_KEY
    AMAZON_ACCESS_KEY_ID AMAZON_SECRET_ACCESS_KEY EC2_ACCESS_KEY EC2_SECRET_KEY AWS_PROFILE AWS_DEFAULT_PROFILE
    AWS_SHARED_CREDENTIALS_FILE AWS_CONFIG_FILE AWS_CREDENTIAL_FILE AWS_CREDENTIAL_PROFILES_FILE BOTO_CONFIG
    AWS_WEB_IDENTITY_TOKEN_FILE AWS_ROLE_ARN AWS_CONTAINER_CREDENTIALS_RELATIVE_URI AWS_CONTAINER_CREDENTIALS_FULL_URI
    AWS_CONTAINER_AUTHORIZATION_TOKEN AWS_EC2_METADATA_DISABLED AWS_BEARER_TOKEN_BEDROCK AWS_LOGIN_CACHE_DIRECTORY
    TRIZONE_FAULT_TOKEN TRIZONE_CONTROL_URL
"""


def environment_of(inherited: dict[str, str], cluster: str = OPEN, **env: str) -> dict[str, str]:
    settings, function = load_settings(cluster, "test"), FunctionSettings(name="f", target="/f.py:handler", env=env)
    return dict(program_of(function, ARN, settings.routers[0], inherited, settings).environment)


@pytest.mark.parametrize("cluster", [OPEN, SECURE], ids=["open", "secure"])
def test_function_inherits_no_source_of_credentials(cluster: str) -> None:
    environment = environment_of(dict.fromkeys(CREDENTIAL_SOURCES.split(), "developer"), cluster)
    assert [name for name, value in environment.items() if value == "developer"] == []
    assert environment["AWS_EC2_METADATA_DISABLED"] == "true"


def test_function_inherits_endpoints_of_other_services_and_unrelated_variables() -> None:
    inherited = dict.fromkeys(("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_SQS", "AWS_LAMBDA_LOG_LEVEL", "STAGE"), "kept")
    assert inherited.items() <= environment_of(inherited).items()


@pytest.fixture
def key_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Returns the key and token that boto3 finds in a function of a developer who has keys and profiles."""
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/credentials").write_text("[work]\naws_access_key_id = PROFILE\naws_secret_access_key = s")
    shell = {
        "HOME": str(tmp_path),
        "AWS_ACCESS_KEY_ID": "SHELL",
        "AWS_SECRET_ACCESS_KEY": "s",
        "AWS_SESSION_TOKEN": "t",
    }

    def find(profile: str | None = None, **env: str) -> tuple[str, str | None]:
        with monkeypatch.context() as patch:
            patch.setattr("os.environ", environment_of(shell, **env))
            credentials = Session(profile=profile).get_credentials()
        return credentials.access_key, credentials.token

    return find


def test_sdk_in_a_function_finds_dummy_keys_and_no_profiles(key_found) -> None:
    assert key_found() == ("local", "local")
    with pytest.raises(ProfileNotFound):
        key_found(profile="work")


def test_sdk_in_a_function_finds_the_keys_or_the_profile_that_its_definition_passes(key_found) -> None:
    assert key_found(AWS_ACCESS_KEY_ID="PASSED", AWS_SECRET_ACCESS_KEY="s") == ("PASSED", None)
    assert key_found(AWS_PROFILE="work") == ("PROFILE", None)


@pytest.mark.parametrize(
    "source", ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_EC2_METADATA_DISABLED"]
)
def test_dummy_keys_do_not_hide_a_source_that_the_definition_passes(source: str) -> None:
    assert "AWS_ACCESS_KEY_ID" not in environment_of({}, **{source: "false"})
