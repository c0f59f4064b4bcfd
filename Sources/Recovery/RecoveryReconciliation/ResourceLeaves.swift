import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The primitive values of a resource, by the names that lead to them. It knows nothing of the undo's merge.
struct ResourceLeaves {
    typealias Path = [String]

    /// In the resource's order.
    private(set) var values: [Path: [String]] = [:]

    /// A deletion has none.
    init(_ version: RecordVersion?) {
        guard let value = version?.content?.value else { return }
        add((try? JSONParser.parse(value)) ?? .string(Hex.encode(value)), at: [])
    }

    subscript(path: Path) -> [String] { values[path] ?? [] }

    func changes(to other: ResourceLeaves) -> Set<Path> {
        Set(values.keys).union(other.values.keys).filter { self[$0] != other[$0] }
    }

    private mutating func add(_ value: JSONValue, at path: Path) {
        switch value {
        case .object(let object):
            for member in object.members {
                add(member.value, at: path + [String(member.name.trimmingPrefix("_"))])
            }
        case .array(let items): for item in items { add(item, at: path) }
        case .string(let text):
            // A reference to a version gets its number, or another one, when the resource is written again.
            let end: String.Index = text.firstRange(of: "/_history/")?.lowerBound ?? text.endIndex
            values[path, default: []].append(String(text[..<end]))
        default:
            values[path, default: []].append(String(decoding: value.serialized(), as: UTF8.self))
        }
    }
}

/// The values that excluded writes have put into one resource and taken from it. They show whether a person has corrected it.
struct ForgedValues {
    private var forged: [ResourceLeaves.Path: Set<String>] = [:]
    private var lost: [ResourceLeaves.Path: Set<String>] = [:]

    var isEmpty: Bool { forged.isEmpty }

    mutating func take(
        _ paths: Set<ResourceLeaves.Path>, from old: ResourceLeaves, to new: ResourceLeaves
    ) {
        for path in paths {
            let (before, after): (Set<String>, Set<String>) = (Set(old[path]), Set(new[path]))
            lost[path, default: []].formUnion(
                before.subtracting(after).subtracting(forged[path] ?? []))
            forged[path, default: []].formUnion(
                after.subtracting(before).subtracting(lost[path] ?? []))
        }
    }

    /// Whether a damaged element has changed, and no value that replaced another is left.
    func isReviewed(from old: ResourceLeaves, to new: ResourceLeaves) -> Bool {
        let edited: Set<String?> = Set(old.changes(to: new).map(\.first))
        return forged.keys.contains { edited.contains($0.first) }
            && forged.allSatisfy {
                lost[$0.key]?.isEmpty != false || $0.value.isDisjoint(with: new[$0.key])
            }
    }

    /// Whether no excluded value is left, and those that were only removed are back.
    func areUndone(in leaves: ResourceLeaves) -> Bool {
        forged.allSatisfy { path, values in
            values.isEmpty
                ? lost[path]?.isSubset(of: leaves[path]) != false
                : values.isDisjoint(with: leaves[path])
        }
    }

    /// Whether `leaves` has the honest ones among the changes from `old` to `intended`.
    func hasChanges(
        from old: ResourceLeaves, to intended: ResourceLeaves, in leaves: ResourceLeaves
    ) -> Bool {
        old.changes(to: intended).allSatisfy { path in
            forged[path].map { Set(intended[path]).subtracting($0).isSubset(of: leaves[path]) }
                ?? (intended[path] == leaves[path])
        }
    }
}
