import Primitives
import RecordModel

/// The changes of one interval and group of keys, by author and by recovery mark.
package struct ActorTally: Sendable {
    /// The changes of further actors are counted in `others`. An `ActorFilter` still finds them.
    static let actorsMax: Int = 1_000
    /// The limit for actors with harmful or marked changes, whom ordinary writers must not crowd out.
    static let notableActorsMax: Int = 10_000

    package enum Mark: String, Encodable, Sendable {
        case revert, replay

        init?(_ kind: Authorship.Kind) {
            switch kind {
            case .direct: return nil
            case .revert: self = .revert
            case .replay: self = .replay
            }
        }
    }

    package struct Share: Encodable, Sendable {
        /// Empty for changes without an author. A replayed change has the name of its original author.
        package var name: String
        /// nil for direct changes.
        package var recovery: Mark?
        package var writes: Int = 0
        package var deletes: Int = 0
        package var turnedOpaque: Int = 0
        /// Without those that a revert has undone. Marked changes have none.
        package var harms: [Outlier.Kind: Timeline.Harm] = [:]
        /// The harmful changes that a revert has undone, from the first of them to the last of the reverts.
        package var undone: Timeline.Harm = .init()
        /// All changes.
        package var period: Timeline.Harm = .init()

        /// An expunge is also among the deletions.
        package var harmful: Int {
            harms.reduce(0) { $0 + ($1.key == .expunge ? 0 : $1.value.count) }
        }

        package subscript(kind: Outlier.Kind) -> Timeline.Harm { harms[kind] ?? .init() }

        mutating func add(_ other: Share) {
            writes += other.writes
            deletes += other.deletes
            turnedOpaque += other.turnedOpaque
            for (kind, harm) in other.harms { harms[kind, default: .init()].add(harm) }
            undone.add(other.undone)
            period.add(other.period)
        }

        private enum CodingKeys: String, CodingKey {
            case name, recovery, writes, deletes, turnedOpaque
        }
    }

    /// Has the bytes of the name: `String` would merge names that differ only in Unicode normalization.
    package struct Key: Hashable, Sendable {
        var name: Bytes
        var recovery: Mark?

        package init(_ share: Share) { (name, recovery) = (Bytes(share.name.utf8), share.recovery) }
    }

    private var byKey: [Key: Share] = [:]
    /// The changes of the actors beyond the limits.
    package private(set) var others: Share = Share(name: "")

    /// The named actors, and the marked changes without an author. The share with the most changes is first.
    package var shares: [Share] { all.filter { !$0.name.isEmpty || $0.recovery != nil } }

    /// `shares` with the direct changes that have no author.
    package var all: [Share] { shares { $0.writes + $0.deletes } }

    /// The shares whose count is above 0, the highest first.
    package func shares(by count: (Share) -> Int) -> [Share] {
        byKey.values.filter { count($0) > 0 }.sorted {
            (count($1), $0.name, $0.recovery?.rawValue ?? "")
                < (count($0), $1.name, $1.recovery?.rawValue ?? "")
        }
    }

    mutating func add(_ share: Share, limit: Int = actorsMax) {
        let key: Key = Key(share)
        let isNotable: Bool = !share.harms.isEmpty || share.undone.count > 0 || key.recovery != nil
        if let index = byKey.index(forKey: key) {
            byKey.values[index].add(share)
        } else if key.name.isEmpty || byKey.count < (isNotable ? Self.notableActorsMax : limit) {
            byKey[key] = share
        } else {
            others.add(share)
        }
    }

    mutating func add(_ other: ActorTally, limit: Int = actorsMax) {
        if other.byKey.isEmpty { return }
        for share in other.all { add(share, limit: limit) }
        others.add(other.others)
    }
}
