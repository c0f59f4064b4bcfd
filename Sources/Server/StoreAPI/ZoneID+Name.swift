import Consensus
import Primitives

extension ZoneID {
    package init(naming name: String) {
        var hash = StableHash()
        hash.add("zone")
        hash.add(name)
        self.init(hash.value)
    }
}
