/// Shows other threads which of its disk operations one thread is in.
struct DiskActivity: Sendable {
    /// Odd during an operation.
    private let edges = Counter()

    func begin() { edges.add() }
    func end() { edges.add() }

    /// Differs for each operation; nil between two.
    var current: Int? {
        let count = edges.value
        return count.isMultiple(of: 2) ? nil : count
    }
}
