/// The repair of created keyspaces, as `spine.v1.HealingProgress` reports it.
package struct HealingFacts: Encodable, Sendable {
    package struct Stall: Encodable, Sendable {
        package var reason: String
        package var explanation: String
        /// The group of each replica that waits.
        package var keyspaces: [String]

        package init(reason: String, explanation: String, keyspaces: [String]) {
            (self.reason, self.explanation, self.keyspaces) = (reason, explanation, keyspaces)
        }
    }

    package var done = 0
    package var left = 0
    package var copying = 0
    package var bytesLeft: UInt64 = 0
    package var secondsLeft: UInt64?
    package var stalls: [Stall] = []

    package init() {}

    package var lines: [String] {
        guard left > 0 else { return ["no replica needs to be rebuilt"] }
        var progress = "replicas: \(done) of \(done + left) rebuilt, \(copying) being copied"
        if bytesLeft >= 1 << 20 { progress += ", \(Words.size(Double(bytesLeft))) to go" }
        if left > stalls.reduce(0, { $0 + $1.keyspaces.count }) {
            let time = secondsLeft.map { "about \(Words.duration(Double(max(2, $0))))" }
            progress +=
                "; time left\(stalls.isEmpty ? "" : " for those not waiting"): \(time ?? "not known yet")"
        }
        return [progress]
            + stalls.map {
                "\($0.keyspaces.count) waiting, of \(Words.keyspaces($0.keyspaces)): \($0.explanation)"
            }
    }
}
