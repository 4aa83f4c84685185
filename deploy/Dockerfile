# One image for nodes, routers and the `trizone` command. Build it from the repository root:
#   docker build --file deploy/Dockerfile --tag trizone:dev .
# The target `single` runs a whole cluster in one container, in place of amazon/dynamodb-local:
#   docker build --file deploy/Dockerfile --target single --tag trizone-single .
# This file uses only basic instructions, so it works with both BuildKit and the legacy builder.
#
# BASE must provide Python 3.14 as python3, including venv. If no registry is reachable, deploy/image.py builds
# a base image from Debian packages.
ARG BASE=python:3.14-slim-trixie
# BASE plus a C compiler, for builds that cannot download one.
ARG BUILDER=${BASE}

# Compiling takes minutes. It reads the output of this stage, so it stays cached when only the files removed here change.
FROM ${BUILDER} AS compiler-input
COPY . /source
RUN cd /source && rm -r deploy scripts && find . -name '*.md' -delete

FROM ${BUILDER} AS build
WORKDIR /source
RUN python3 -m venv /opt/trizone && python3 -m venv /opt/build
RUN command -v cc || { apt-get -qq update && apt-get -qq install --yes --no-install-recommends gcc libc6-dev; } || \
    echo "No C compiler is available, so this image will run interpreted."

# Dependencies rarely change, so they have their own layer, which stays cached when only the source changes. If
# deploy/wheelhouse contains wheels, they are used instead of the package index (see its README.md).
COPY deploy/wheelhouse /wheelhouse
COPY pyproject.toml requirements.lock ./
RUN set -eu; \
    listed() { python3 -c "import tomllib; print(*tomllib.load(open('pyproject.toml', 'rb'))['project']$1, sep='\n')"; }; \
    listed "['dependencies']" > /run.txt; listed "['optional-dependencies']['build']" > /build.txt; \
    options="--quiet --no-cache-dir --disable-pip-version-check --find-links /wheelhouse --constraint requirements.lock"; \
    if ls /wheelhouse/*.whl > /dev/null 2>&1; then options="$options --no-index"; fi; \
    /opt/trizone/bin/pip install $options --requirement /run.txt && \
    /opt/build/bin/pip install $options --requirement /run.txt --requirement /build.txt || { \
        echo "If pip found no versions at all, the build cannot reach the package index. \
Use \`make up-compose\`, which downloads the wheels first."; \
        exit 1; \
    }

# `compile` exits with status 3 if there is no compiler.
COPY --from=compiler-input /source .
RUN /opt/build/bin/python -m trizone_server compile || [ $? = 3 ]

# botocore keeps all its service models, because functions may call any service. The .pth file puts Trizone's modules
# and extensions on the import path, so that containers can run `python -m node` (see trizone_server/path.py). This is
# safe because the image contains no other project whose module names could conflict. amazon.ion pulls in jsonconversion
# for a JSON encoder that Trizone does not use.
COPY . .
RUN set -eu; \
    /opt/build/bin/python -m hatchling build --target wheel; \
    pip=/opt/trizone/bin/pip; \
    $pip install --quiet --no-cache-dir --disable-pip-version-check --no-index --no-deps dist/*.whl; \
    packages="$(/opt/trizone/bin/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))')"; \
    printf 'trizone_server\nimport runtime.compiled; runtime.compiled.activate()\n' \
        > "$packages/trizone-modules.pth"; \
    $pip uninstall --quiet --yes jsonconversion setuptools pip

# The user, home directory, port and entry point are those of amazon/dynamodb-local, whose users rely on them.
FROM ${BASE} AS single
RUN command -v curl || { apt-get -qq update && apt-get -qq install --yes --no-install-recommends curl \
    && rm -rf /var/lib/apt/lists/*; } || echo "curl is not available, so health checks cannot use it."
RUN useradd --uid 1000 --non-unique --user-group --no-create-home --home-dir /home/dynamodblocal dynamodblocal \
    && install --directory --owner dynamodblocal --group dynamodblocal /home/dynamodblocal /home/dynamodblocal/data
COPY --from=build /opt/trizone /opt/trizone
# Testcontainers modules and Kubernetes manifests call the entry point by the name `java`.
RUN printf '#!/bin/sh\nexec /opt/trizone/bin/python -P -m deploy.single "$@"\n' > /usr/local/bin/java \
    && chmod 755 /usr/local/bin/java \
    && ln -s /opt/trizone/lib/python3.*/site-packages/trizone_server/deploy/single/health.py /opt/trizone/health.py
# TRIZONE_DATA is a link to the data directory, so that commands in the container need no --data. It is not in
# /tmp/trizone, where `-dbPath /tmp` keeps the data.
ENV PATH=/opt/trizone/bin:/usr/local/bin:/usr/bin:/bin PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 \
    TRIZONE_DATA=/tmp/trizone.link/data
WORKDIR /home/dynamodblocal
USER 1000:1000
EXPOSE 8000
HEALTHCHECK --interval=2s --timeout=5s --start-period=5m --retries=5 \
    CMD ["python3", "-I", "-S", "/opt/trizone/health.py"]
ENTRYPOINT ["java"]
# Without arguments, the cluster is temporary. -inMemory here would conflict with a -dbPath in TRIZONE_OPTIONS.
CMD []

# The default target.
FROM ${BASE}
# The user and group ids are fixed because they own the files in the volumes. They are unused on a typical host.
RUN groupadd --gid 10001 trizone \
    && useradd --uid 10001 --gid trizone --no-create-home --home-dir /var/lib/trizone --shell /usr/sbin/nologin trizone \
    && mkdir -p /var/lib/trizone/data/archive /var/lib/trizone/data/buckets /var/lib/trizone/nodes \
    && mkdir -p /var/lib/trizone-security/access \
    && for role in node router operator monitor; do mkdir -p /var/lib/trizone-security/certificates/$role; done \
    && chown -R trizone:trizone /var/lib/trizone /var/lib/trizone-security \
    && install --directory --owner trizone --group trizone --mode 700 /var/lib/trizone-keys /var/lib/trizone-keys-copy
COPY --from=build /opt/trizone /opt/trizone
# The root file system is read-only at run time, so Python must not write bytecode caches.
ENV PATH=/opt/trizone/bin:/usr/local/bin:/usr/bin:/bin PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
# All containers of a cluster share the root key and its second copy. Each is only written to a volume.
ENV TRIZONE_ROOT_KEY_FILE=/var/lib/trizone-keys/root.key TRIZONE_ROOT_KEY_NEEDS_VOLUME=1 \
    TRIZONE_ROOT_KEY_COPY=/var/lib/trizone-keys-copy/root.key
# Without --data, `trizone status` finds the cluster's data directory here.
WORKDIR /var/lib/trizone
USER 10001:10001
STOPSIGNAL SIGTERM
CMD ["trizone", "--help"]
