# The library itself drops disruptive requests for votes.
s/self.node.could_be_disruptive_request_vote\(&message\)/false/
