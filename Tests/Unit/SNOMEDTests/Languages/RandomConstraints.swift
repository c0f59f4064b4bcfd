import Primitives
import SNOMED

/// A random release as plain rows, and random constraints on it.
///
/// Each constraint comes with its result, which is computed from the rows by the specification's
/// definitions. No code is shared with the parser, the evaluator or the release's indexes.
final class RandomConstraints {
    typealias IDs = Set<UInt64>
    typealias Result = (text: String, ids: IDs)
    typealias Test<Row> = (text: String, passes: (Row) -> Bool)

    struct Row {
        var id: UInt64 = 0
        var concept: UInt64
        /// The type of a relationship or a description, a member's set, or a definition status.
        var type: UInt64
        var target: UInt64 = 0
        var number = 0
        var group = 0
        var text = ""
        var language = ""
        var dialects: [UInt64: UInt64] = [:]
        var state: RowState
    }

    private var random: SeededGenerator
    private let plain: [UInt64] = (1...24).map { 100_000 + $0 * 1000 }
    private var types: [UInt64] { Array(plain[1...4]) }
    private var modules: [UInt64] { Array(plain[5...6]) }
    private var maps: [UInt64] { Array(plain[7...8]) }
    private let associations = [SCTID.sameAs, SCTID.replacedBy, SCTID.possiblyEquivalentTo]
    private let dialects = ["en-gb": SCTID.gbEnglish, "en-us": SCTID.usEnglish]
    private let words = ["heart", "Hearing", "attack", "art", "lung"]
    private let dates: [Int32] = [20_200_131, 20_210_731, 20_240_101]
    private var concepts: [Row] = []
    private var relationships: [Row] = []
    private var descriptions: [Row] = []
    private var members: [Row] = []
    private(set) var all: IDs = []

    private func below(_ count: Int) -> Int { Int.random(in: 0..<count, using: &random) }
    private func pick<T>(_ items: T...) -> T { items[below(items.count)] }
    private func pick<T>(from items: [T]) -> T { items[below(items.count)] }

    private func state() -> RowState {
        RowState(
            isActive: below(5) > 0, module: pick(from: modules), effectiveTime: pick(from: dates))
    }

    init(seed: UInt64) {
        random = SeededGenerator(seed: seed)
        let ids = plain + associations + [SCTID.isA]
        all = Set(ids)
        for (index, id) in ids.enumerated() {
            concepts.append(
                Row(concept: id, type: pick(SCTID.primitive, SCTID.defined), state: state()))
            for parent in Set((0..<min(index, pick(1, 2))).map { _ in ids[below(index)] }).sorted()
            {
                relationships.append(
                    Row(concept: id, type: SCTID.isA, target: parent, state: state()))
            }
            for _ in 0..<below(6) {
                let row = Row(
                    concept: id, type: pick(from: types),
                    target: below(4) > 0 ? pick(from: plain) : 0,
                    number: below(3), group: below(3), state: state())
                let isNew = !relationships.contains {
                    ($0.concept, $0.type, $0.target, $0.group) == (
                        id, row.type, row.target, row.group
                    )
                }
                if isNew { relationships.append(row) }
            }
            for _ in 0...below(3) {
                var row = Row(
                    id: 500_010 + UInt64(descriptions.count) * 1000, concept: id,
                    type: pick(SCTID.synonym, SCTID.fullySpecifiedName, SCTID.definition),
                    text: pick(from: words) + pick(" ", "-") + pick(from: words),
                    language: pick("en", "sv"), state: state())
                for dialect in dialects.values.sorted() where below(3) > 0 {
                    row.dialects[dialect] = pick(SCTID.preferred, SCTID.acceptable)
                }
                descriptions.append(row)
            }
        }
        for set in maps + associations {
            for _ in 0..<8 {
                members.append(
                    Row(
                        concept: pick(from: plain), type: set, target: pick(from: plain),
                        number: below(3), text: pick(from: words), state: state()))
            }
        }
    }

    func edition() throws -> Edition {
        var rows = EditionRows()
        for row in concepts {
            rows.addConcept(row.concept, definitionStatus: row.type, state: row.state)
        }
        for row in relationships where row.target != 0 {
            rows.addRelationship(
                source: row.concept, type: row.type, destination: row.target,
                group: Int32(row.group), state: row.state)
        }
        for row in relationships where row.target == 0 {
            rows.addRelationship(
                source: row.concept, type: row.type, value: "#\(row.number)",
                group: Int32(row.group), state: row.state)
        }
        for row in descriptions {
            rows.addDescription(
                id: row.id, concept: row.concept, term: row.text, type: row.type,
                language: row.language, state: row.state)
            for (set, value) in row.dialects {
                rows.addMember(
                    of: set, component: row.id, fields: [("acceptabilityId", .component(value))])
            }
        }
        for row in members {
            let fields: [(name: String, value: ReferenceSet.Value)] = [
                ("targetComponentId", .component(row.target)), ("mapGroup", .integer(row.number)),
                ("mapTarget", .string(row.text)),
            ]
            rows.addMember(of: row.type, component: row.concept, fields: fields, state: row.state)
        }
        return try Release(bytes: Release.build(snomed: rows).bytes).snomed!
    }

    // MARK: Constraints

    private lazy var active: [Row] = relationships.filter(\.state.isActive)
    private lazy var isA: [Row] = active.filter { $0.type == SCTID.isA }
    private lazy var rowsByConcept: [UInt64: [Row]] = Dictionary(grouping: active, by: \.concept)

    private func relatives(of ids: IDs, down: Bool, direct: Bool = false) -> IDs {
        let next = IDs(
            isA.filter { ids.contains(down ? $0.target : $0.concept) }.map {
                down ? $0.concept : $0.target
            })
        return direct || next.isEmpty ? next : next.union(relatives(of: next, down: down))
    }

    func constraint(_ depth: Int) -> Result {
        let left = sub(depth)
        switch below(7) {
        case 0:
            let right = sub(depth)
            return (
                left.text + pick(" AND ", " and ", ",") + right.text,
                left.ids.intersection(right.ids)
            )
        case 1:
            let (second, third) = (sub(depth), sub(0))
            return (
                "\(left.text) OR \(second.text) or \(third.text)",
                left.ids.union(second.ids).union(third.ids)
            )
        case 2:
            let right = sub(depth)
            return ("\(left.text) MINUS \(right.text)", left.ids.subtracting(right.ids))
        case 3:
            let name = attributeName()
            let rows = active.filter { left.ids.contains($0.concept) && name.ids.contains($0.type) }
            return ("\(left.text) . \(name.text)", IDs(rows.map(\.target)).subtracting([0]))
        case 4, 5:
            let test = refinement(depth, inGroup: false)
            return (
                "\(left.text) : \(test.text)",
                left.ids.filter { test.passes(($0, rowsByConcept[$0] ?? [])) }
            )
        default: return left
        }
    }

    private func sub(_ depth: Int) -> Result {
        var (text, ids) = focus(depth)
        if below(3) > 0 {
            let (down, direct, orSelf) = (below(3) > 0, below(4) == 0, below(2) == 0)
            let symbol =
                String(repeating: down ? "<" : ">", count: orSelf ? 2 : 1) + (direct ? "!" : "")
            let noun = down ? (direct ? "child" : "descendant") : (direct ? "parent" : "ancestor")
            text = pick(symbol, noun + (orSelf ? "OrSelfOf " : "Of ")) + text
            ids = relatives(of: ids, down: down, direct: direct).union(orSelf ? ids : [])
        } else if below(3) == 0 {
            let isTop = below(2) == 0
            text = (isTop ? pick("!!>", "top ") : pick("!!<", "BOTTOM ")) + text
            ids.subtract(relatives(of: ids, down: isTop))
        }
        if below(7) == 0 {
            let test = filters(extra: conceptFilter, activeByDefault: false)
            text += " {{ C \(test.text) }}"
            ids.formIntersection(concepts.filter(test.passes).map(\.concept))
        }
        if below(6) == 0 {
            let test = filters(extra: descriptionFilter)
            text += " {{\(pick("", " d ", "D"))\(test.text)}}"
            ids.formIntersection(descriptions.filter(test.passes).map(\.concept))
        }
        if below(8) == 0 {
            let (suffix, sets) = pick(
                ("-MIN", associations[..<1]), ("_mod", associations[..<2]), ("", associations[...]),
                ("-MAX", associations[...]), (" (\(associations[2]))", associations[2...]))
            text += " {{ + HISTORY\(suffix) }}"
            let rows = members.filter { $0.state.isActive && sets.contains($0.type) }
            ids.formUnion(rows.filter { ids.contains($0.target) }.map(\.concept))
        }
        return (text, ids)
    }

    private func focus(_ depth: Int) -> Result {
        switch below(depth > 0 ? 8 : 5) {
        case 0: return (pick("*", "ANY"), all)
        case 1:
            let (name, sets) = pick(
                ("\(maps[0])", [maps[0]]), ("(\(maps[0]) OR \(maps[1]))", maps),
                ("*", maps + associations))
            let test: Test<Row> =
                below(2) == 0
                ? ("", \.state.isActive) : filters(extra: { self.memberFilter(depth) })
            let selectsTarget = below(4) == 0
            let text =
                pick("^", "memberOf ") + (selectsTarget ? "[targetComponentId]" : "") + name
                + (test.text.isEmpty ? "" : " {{ M \(test.text) }}")
            let rows = members.filter { sets.contains($0.type) && test.passes($0) }
            return (text, IDs(rows.map { selectsTarget ? $0.target : $0.concept }))
        case 2...4:
            let id = plain[below(pick(4, plain.count))]
            return ("\(id)" + pick("", " |a (term|", "/* ) */"), [id])
        default:
            let inner = constraint(depth - 1)
            return ("(\(inner.text))", inner.ids)
        }
    }

    // MARK: Refinements

    private func attributeName() -> Result {
        let (first, second) = (pick(from: types), pick(from: types + [SCTID.isA]))
        switch below(4) {
        case 0: return ("*", all)
        case 1: return ("<< \(first)", relatives(of: [first], down: true).union([first]))
        case 2: return ("(\(first) |)| OR \(second))", [first, second])
        default: return ("\(second)", [second])
        }
    }

    private func cardinality() -> Test<Int> {
        if below(2) == 0 { return ("", { $0 >= 1 }) }
        let least = below(3)
        let most = pick(least, least + 1, 99)
        let limit = most == 99 ? pick("*", "many") : "\(most)"
        return ("[\(least)\(pick("..", " to "))\(limit)] ", { $0 >= least && $0 <= most })
    }

    private func equality() -> (text: String, isEqual: Bool) {
        below(3) > 0 ? (" = ", true) : (pick(" != ", " <> ", " NOT = "), false)
    }

    private func comparison(with operand: Int) -> Test<Int> {
        let operators: [(String, (Int, Int) -> Bool)] = [
            ("=", ==), ("!=", !=), ("<", <), ("<=", <=), (">", >), (">=", >=),
        ]
        let (symbol, holds) = pick(from: operators)
        return (" \(symbol) ", { holds($0, operand) })
    }

    private func refinement(_ depth: Int, inGroup: Bool) -> Test<(id: UInt64, rows: [Row])> {
        let count = cardinality()
        switch below(inGroup ? 5 : 8) {
        case 0:
            let (left, right) = (refinement(0, inGroup: inGroup), refinement(0, inGroup: inGroup))
            return below(2) == 0
                ? ("(\(left.text), \(right.text))", { left.passes($0) && right.passes($0) })
                : ("(\(left.text) OR \(right.text))", { left.passes($0) || right.passes($0) })
        case 1:
            let (name, number) = (attributeName(), below(3))
            let test = comparison(with: number)
            func matches(_ row: Row) -> Bool {
                name.ids.contains(row.type) && row.target == 0 && test.passes(row.number)
            }
            return (
                count.text + name.text + test.text + "#\(number)" + pick("", ".0"),
                { count.passes($0.rows.count(where: matches)) }
            )
        case 5, 6:
            let inner = refinement(depth, inGroup: true)
            func groups(_ id: UInt64, _ rows: [Row]) -> Int {
                Dictionary(grouping: rows, by: \.group).count {
                    $0.key != 0 && inner.passes((id, $0.value))
                }
            }
            return ("\(count.text){ \(inner.text) }", { count.passes(groups($0.id, $0.rows)) })
        case let kind:
            let (name, value, equals) = (attributeName(), sub(max(0, depth - 1)), equality())
            let text = name.text + equals.text + value.text
            func matches(_ type: UInt64, _ other: UInt64) -> Bool {
                name.ids.contains(type) && other != 0 && value.ids.contains(other) == equals.isEqual
            }
            guard kind == 7 else {
                return (
                    count.text + text,
                    { count.passes($0.rows.count { matches($0.type, $0.target) }) }
                )
            }
            let rows = active.filter { matches($0.type, $0.concept) }
            func sources(_ id: UInt64) -> Int {
                IDs(rows.filter { $0.target == id }.map(\.concept)).count
            }
            return (count.text + pick("R ", "reverseOf ") + text, { count.passes(sources($0.id)) })
        }
    }

    // MARK: Filters

    private func filters(extra: () -> Test<Row>, activeByDefault: Bool = true) -> Test<Row> {
        var tests: [Test<Row>] = (0...below(2)).map { _ in below(3) == 0 ? stateFilter() : extra() }
        let text = tests.map(\.text).joined(separator: ", ")
        if activeByDefault, !tests.contains(where: { $0.text.hasPrefix("active") }) {
            tests.append(("", \.state.isActive))
        }
        return (text, { row in tests.allSatisfy { $0.passes(row) } })
    }

    private func filter(_ field: String, _ value: String, _ test: @escaping (Row) -> Bool) -> Test<
        Row
    > {
        let equals = equality()
        return (field + equals.text + value, { test($0) == equals.isEqual })
    }

    private func stateFilter() -> Test<Row> {
        switch below(3) {
        case 0:
            let (text, flag) = pick(("1", true), ("true", true), ("0", false), ("false", false))
            return filter("active", text) { $0.state.isActive == flag }
        case 1:
            let id = pick(from: modules)
            return filter("moduleId", pick("\(id)", "(\(id) \(plain[0]))")) {
                $0.state.module == id
            }
        default:
            let date = Int(pick(from: dates))
            let test = comparison(with: date)
            return (
                "effectiveTime\(test.text)\"\(date)\"", { test.passes(Int($0.state.effectiveTime)) }
            )
        }
    }

    private func conceptFilter() -> Test<Row> {
        let (text, id) = pick(("primitive", SCTID.primitive), ("defined", SCTID.defined))
        return filter("definitionStatus", text) { $0.type == id }
    }

    private func textFilter(_ field: String) -> Test<Row> {
        func starts(_ row: Row, _ prefix: String) -> Bool {
            row.text.lowercased().split { !$0.isLetter }.contains { $0.hasPrefix(prefix) }
        }
        switch below(5) {
        case 0: return filter(field, "\"ART\"") { starts($0, "art") }
        case 1:
            return filter(field, "match:\"att hear\"") { starts($0, "att") && starts($0, "hear") }
        case 2:
            return filter(field, "(\"lu\" \"heari\")") { starts($0, "lu") || starts($0, "heari") }
        case 3: return filter(field, "wild:\"*art\"") { $0.text.hasSuffix("art") }
        default:
            return filter(field, "wild:\"h*g\"") {
                $0.text.lowercased().hasPrefix("h") && $0.text.hasSuffix("g")
            }
        }
    }

    private func descriptionFilter() -> Test<Row> {
        switch below(7) {
        case 0: return filter("language", "SV") { $0.language == "sv" }
        case 1: return filter("type", "(syn def)") { $0.type != SCTID.fullySpecifiedName }
        case 2:
            let id = pick(from: descriptions).id
            return filter("id", "\(id)") { $0.id == id }
        case 3:
            return filter("dialect", "(en-gb (prefer) en-us)") {
                $0.dialects[SCTID.gbEnglish] == SCTID.preferred
                    || $0.dialects[SCTID.usEnglish] != nil
            }
        case 4:
            return filter("dialectId", "\(SCTID.usEnglish) (accept)") {
                $0.dialects[SCTID.usEnglish] == SCTID.acceptable
            }
        default: return textFilter("term")
        }
    }

    private func memberFilter(_ depth: Int) -> Test<Row> {
        switch below(4) {
        case 0: return textFilter("mapTarget")
        case 1:
            let test = comparison(with: 1)
            return ("mapGroup\(test.text)#1", { test.passes($0.number) })
        case let kind:
            let value = sub(max(0, depth - 1))
            return kind == 2
                ? filter("targetComponentId", value.text) { value.ids.contains($0.target) }
                : filter("referencedComponentId", value.text) { value.ids.contains($0.concept) }
        }
    }
}
