# A message has a header with a sequence number, and is passed by value.
s/handle_message\(&message\)/handle_message(message)/
s/^    body\["term"\] =/body["seqno"] = json!(message.seqno().get());\n&/
s/^    let term = .*/&\
let header = MessageHeader { from, term, seqno: MessageSeqNo::new(number(\&body["seqno"])) };/
s/\{ from, term, (last|vote|commit)/{ header, \1/
