# Rewrites the adapter for 3.6, whose messages are values without getters.
s/\.Get\([A-Z][A-Za-z]*\)()/.\1/g
s/\.Enum()//
/view\.Leads/!s/new(\(m\.[a-z]*\|uint64(1)\))/\1/g
/^\t\*pb\.Message$/!s/[*&]pb\./pb./g
s/Step(in\.Body\.Message)/Step(*in.Body.Message)/
s/String(), m})/String(), \&m})/
s/m\.Snapshot = b\.snapshot()/m.Snapshot = new(b.snapshot())/
s/job\.Snapshot/*cmp.Or(job.Snapshot, \&pb.Snapshot{})/
s/b\.node\.ApplyConfChange(change)/*b.node.ApplyConfChange(*change)/
s/b\.index, b\.members,/b.index, \&b.members,/
s/proto\.Unmarshal(entry\.Data, change)/change.Unmarshal(entry.Data)/
s/"google\.golang\.org\/protobuf\/proto"/"cmp"/
