#!/bin/sh
# The driver for Apache Fluss: `conform drill --driver 'sh driver.sh'`. It needs JDK 17 and Maven.
# `sh driver.sh build` only downloads and compiles, which can outlast the wait for a greeting.
# Standard output belongs to the protocol, so everything else goes to standard error.
set -eu
cd "$(dirname "$0")"
jdk=${JAVA_HOME:+$JAVA_HOME/bin/}

if ! cat pom.xml Driver.java | cmp -s - target/built; then
  echo "fetching Fluss with Maven into $PWD/target" >&2
  # Maven would keep the jars of another release, and any that an interruption has cut short.
  rm -rf target
  mvn --batch-mode --quiet dependency:copy-dependencies >&2
  "${jdk}javac" -proc:none -Xlint:all,-path -Werror -cp 'target/dependency/*' -d target Driver.java >&2
  cat pom.xml Driver.java >target/built
fi
if [ "${1-}" = build ]; then
  exit 0
fi
exec "${jdk}java" -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData \
  --add-opens=java.base/java.nio=ALL-UNNAMED -Dorg.slf4j.simpleLogger.defaultLogLevel=off \
  -cp "$PWD/target:$PWD/target/dependency/*" Driver
