# Version 0.5 has an older query, and gives its store one entry at a time.
s/Optional.empty(), Optional.empty())/0)/
s/persistLogEntries(List<LogEntry> entries)/persistLogEntry(LogEntry only)/
s/entries.forEach(/List.of(only).forEach(/
