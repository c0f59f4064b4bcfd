import Primitives
import RecordModel
import RecoveryRepository

/// Selects versions by their author. Names are compared byte by byte.
package struct ActorFilter: Sendable {
    private let names: Set<ArraySlice<UInt8>>

    /// - Parameter names: none selects every version. An empty name selects those without an author.
    package init(_ names: [String] = []) { self.names = Set(names.map { Bytes($0.utf8)[...] }) }

    package var selectsAll: Bool { names.isEmpty }

    /// One rule for each actor, or one for everybody.
    package func exclusions(in period: ClosedRange<UTCTime>) -> Exclusions {
        let actors: [String?] = names.map { String(decoding: $0, as: UTF8.self) }
        return Exclusions(
            (names.isEmpty ? [nil] : actors).map {
                .init(actor: $0, from: period.lowerBound, to: period.upperBound)
            })
    }

    func includes(_ actor: ArraySlice<UInt8>?) -> Bool {
        names.isEmpty || names.contains(actor ?? [])
    }
}
