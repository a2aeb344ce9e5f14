# Follows 3.5.sed for 3.3, which has no joint configurations. 3.3.go has the rest.
s/go\.etcd\.io\/etcd\/raft\/v3/github.com\/coreos\/etcd\/raft/
s/ Outgoing: b\.members\.VotersOutgoing,//
s/members\.Voters/members.Nodes/g
s/{Voters: voters}/{Nodes: voters}/
s/ "replace": "joint",//
s/raft\.BasicStatus/raft.Status/
s/b\.node\.BasicStatus()/*b.node.Status()/
s/NewRawNode(&config)/NewRawNode(\&config, nil)/
s/must(pb\.ConfChangesFromString(\(.*\)))$/parseChange(\1)/
s/pb\.ConfChangeV2{Changes: changes}/changes/
s/ConfChangeV2/ConfChange/g
s/\*b\.node\.ApplyConfChange(\*change)/b.applyChange(*change)/
s/pb\.ConfChangesToString(change\.Changes)/string(change.Context)/
s/"callStats"/"Messages"/
/^func (b \*broker) Show/a b.sortOutbox()
