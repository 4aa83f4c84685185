# The image of every Trizone process: node, router and the `trizone` command. Build it from the root of the repository:
#   docker build --file deploy/Dockerfile --tag trizone:dev .
# Plain instructions only: it builds with BuildKit and with the builder of old engines.
#
# BASE has Python 3.11 to 3.14 as python3, with venv. Where no registry can be reached, deploy/image.py makes one from
# Debian packages.
ARG BASE=python:3.11-slim-bookworm
# The same with a C compiler, where builds cannot fetch one.
ARG BUILDER=${BASE}

FROM ${BUILDER} AS build
WORKDIR /source
RUN python3 -m venv /opt/trizone && python3 -m venv /opt/build
RUN command -v cc || { apt-get -qq update && apt-get -qq install --yes --no-install-recommends gcc libc6-dev; } || \
    echo "No C compiler can be had: this image will run interpreted."

# What we depend on changes seldom: a layer of its own, kept while only our code changes. Wheels that lie in
# deploy/wheelhouse are used instead of the package index (see there).
COPY deploy/wheelhouse /wheelhouse
COPY pyproject.toml requirements.lock ./
RUN set -eu; \
    listed() { python3 -c "import tomllib; print(*tomllib.load(open('pyproject.toml', 'rb'))['project']$1, sep='\n')"; }; \
    listed "['dependencies']" > /run.txt; listed "['optional-dependencies']['build']" > /build.txt; \
    options="--quiet --no-cache-dir --disable-pip-version-check --find-links /wheelhouse --constraint requirements.lock"; \
    if ls /wheelhouse/*.whl > /dev/null 2>&1; then options="$options --no-index"; fi; \
    /opt/trizone/bin/pip install $options --requirement /run.txt && \
    /opt/build/bin/pip install $options --requirement /run.txt --requirement /build.txt || { \
        echo "If pip saw no versions at all, builds cannot reach the package index: \
use \`make up-compose\`, which brings the wheels along."; \
        exit 1; \
    }

# Exit status 3: there is no compiler. botocore keeps all its service models, since functions may call any service.
# Nobody else's modules are in this image: the last file lets `python -m node`, by which containers start their processes, find
# ours and their extensions (trizone_server/path.py). amazon.ion brings numpy along for a JSON encoder that we do not use.
COPY . .
RUN set -eu; \
    /opt/build/bin/python -m scripts.compile || [ $? = 3 ]; \
    /opt/build/bin/python -m hatchling build --target wheel; \
    pip=/opt/trizone/bin/pip; \
    $pip install --quiet --no-cache-dir --disable-pip-version-check --no-index --no-deps dist/*.whl; \
    packages="$(/opt/trizone/bin/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))')"; \
    printf 'trizone_server\nimport runtime.compiled; runtime.compiled.activate()\n' \
        > "$packages/trizone-modules.pth"; \
    $pip uninstall --quiet --yes jsonconversion numpy setuptools pip

FROM ${BASE}
# The ids are part of the volumes' files: fixed, and nobody's on a usual host.
RUN groupadd --gid 10001 trizone \
    && useradd --uid 10001 --gid trizone --no-create-home --home-dir /var/lib/trizone --shell /usr/sbin/nologin trizone \
    && mkdir -p /var/lib/trizone/data/archive /var/lib/trizone/data/buckets /var/lib/trizone/nodes \
    && chown -R trizone:trizone /var/lib/trizone
COPY --from=build /opt/trizone /opt/trizone
# The root file system is read-only in use: Python must not try to write its caches.
ENV PATH=/opt/trizone/bin:/usr/local/bin:/usr/bin:/bin PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
# `trizone status` without --data finds the cluster's folder here.
WORKDIR /var/lib/trizone
USER 10001:10001
STOPSIGNAL SIGTERM
CMD ["trizone", "--help"]
