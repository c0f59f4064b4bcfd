import FHIRSchema
import JSON

/// The rows of a view for one resource (SQL on FHIR, "Processing Algorithm").
package struct ViewRows: Sendable {
    /// One row after another. A missing value is `null`.
    package fileprivate(set) var cells: [JSONValue] = []
    package fileprivate(set) var count = 0
    /// The work that they took, in the units of `FHIRPathLimits.stepsDefault`.
    package fileprivate(set) var steps = 0

    fileprivate func check(rows: Int, cells: Int) throws(ViewError) {
        guard max(rows, cells) <= ViewLimits.cellsMax else {
            throw ViewError(
                at: "", "one resource may give \(ViewLimits.cellsMax) values", isLimit: true)
        }
    }

    fileprivate mutating func append(_ other: ViewRows) throws(ViewError) {
        try check(rows: count + other.count, cells: cells.count + other.cells.count)
        if count == 0 { cells = other.cells } else { cells += other.cells }
        count += other.count
    }

    /// The Cartesian product.
    fileprivate mutating func multiply(by other: ViewRows) throws(ViewError) {
        let total = cells.count * other.count + other.cells.count * count
        try check(rows: count * other.count, cells: total)
        if count == 1, other.count == 1 { return cells += other.cells }
        var product: [JSONValue] = []
        product.reserveCapacity(total)
        for left in 0..<count {
            for right in 0..<other.count {
                product += self[left]
                product += other[right]
            }
        }
        (cells, count) = (product, count * other.count)
    }

    package subscript(row: Int) -> ArraySlice<JSONValue> {
        let width = cells.count / count
        return cells[row * width..<(row + 1) * width]
    }
}

extension ViewDefinition {
    /// A resource of another type has no rows.
    package func rows(of json: JSONValue, in environment: ViewEnvironment) throws(ViewError)
        -> ViewRows
    {
        guard json.has("resourceType", equalTo: resource.name) else { return ViewRows() }
        let node = FHIRNode(json, type: resource)
        var builder = RowBuilder(node, environment)
        var rows = ViewRows()
        if try builder.passes(conditions, .node(node)) {
            rows = try builder.rows(root, on: .node(node), index: 0)
        }
        rows.steps = builder.evaluator.budget.used
        return rows
    }
}

private struct RowBuilder {
    typealias Selection = ViewDefinition.Selection

    private final class Outside {
        /// `resolve()` has met a reference to another resource.
        var isReached = false
        /// `memberOf()` has met a code that cannot be judged.
        var hasDoubt: Bool = false
    }

    var evaluator: Evaluator
    private let outside: Outside
    private let view: ViewEnvironment

    init(_ resource: FHIRNode, _ view: ViewEnvironment) {
        let outside = Outside()
        var environment = FHIRPathEnvironment(resource: resource, now: view.now)
        environment.resolve = { _ in
            outside.isReached = true
            return nil
        }
        (self.outside, self.view) = (outside, view)
        evaluator = Evaluator(context: resource, environment: environment)
        evaluator.row = RowContext(base: view.base + "/", patient: view.patient)
        guard let lookup = view.memberOf else { return }
        evaluator.row?.memberOf = { value, valueSet in
            let isMember: Bool? = lookup(value, valueSet)
            if isMember == nil { outside.hasDoubt = true }
            return isMember
        }
    }

    private mutating func run(_ path: ViewDefinition.Path, on item: FHIRPathValue, index: Int)
        throws(ViewError) -> FHIRPathCollection
    {
        evaluator.row?.index = index
        let items: FHIRPathCollection
        do { items = try evaluator.run(path.steps, on: item) } catch {
            throw ViewError(at: path.location, error)
        }
        guard !outside.isReached else {
            throw ViewError(
                at: path.location,
                "resolve() cannot read another resource; join two views with getReferenceKey()")
        }
        return items
    }

    mutating func passes(_ conditions: [ViewDefinition.Path], _ resource: FHIRPathValue)
        throws(ViewError) -> Bool
    {
        var undecided: ViewError?
        for path in conditions {
            let items: FHIRPathCollection
            outside.hasDoubt = false
            do { items = try run(path, on: resource, index: 0) } catch {
                // A later condition may leave the resource out in any case.
                guard error.isUndecided else { throw error }
                undecided = undecided ?? error
                continue
            }
            switch items.first?.operand {
            case .boolean(true)? where items.count == 1: continue
            case nil where items.isEmpty && outside.hasDoubt:
                undecided = ViewError(
                    at: path.location,
                    "memberOf() cannot judge a code that is newer than the terminology, or retired without a successor. "
                        + "Add .allTrue() to it to keep such resources, or .anyTrue() to leave them out"
                )
            case .boolean(false)? where items.count == 1, nil where items.count <= 1: return false
            default:
                let found = items.count > 1 ? "\(items.count) values" : items[0].typeName
                throw ViewError(at: path.location, "must give one Boolean, but gives \(found)")
            }
        }
        if let undecided { throw undecided }
        return true
    }

    mutating func rows(_ selection: Selection, on item: FHIRPathValue, index: Int)
        throws(ViewError) -> ViewRows
    {
        let items: FHIRPathCollection
        switch selection.iteration {
        case .once: return try product(selection, on: item, index: index)
        case .repeating(let paths): items = try descend(paths, from: item, index: index)
        case .forEach(let path, let orNull):
            items = try run(path, on: item, index: index)
            if orNull, items.isEmpty {
                return ViewRows(cells: selection.output.map(\.valueInNullRow), count: 1)
            }
        }
        var all = ViewRows()
        for (number, item) in items.enumerated() {
            try all.append(try product(selection, on: item, index: number))
        }
        return all
    }

    /// Depth first, with each item before its descendants.
    private mutating func descend(
        _ paths: [ViewDefinition.Path], from start: FHIRPathValue, index: Int
    ) throws(ViewError) -> FHIRPathCollection {
        var (found, item, pending) = (FHIRPathCollection(), start, [FHIRPathValue]())
        while true {
            for path in paths.reversed() {
                pending += try run(path, on: item, index: index).reversed()
                guard found.count + pending.count <= ViewLimits.cellsMax else {
                    throw ViewError(
                        at: path.location, "finds more than \(ViewLimits.cellsMax) items",
                        isLimit: true)
                }
            }
            guard let next = pending.popLast() else { return found }
            found.append(next)
            item = next
        }
    }

    private mutating func product(_ selection: Selection, on item: FHIRPathValue, index: Int)
        throws(ViewError) -> ViewRows
    {
        var result = ViewRows(count: 1)
        result.cells.reserveCapacity(selection.output.count)
        for column in selection.columns {
            result.cells.append(
                try column.value(try run(column.path, on: item, index: index), view))
        }
        for inner in selection.selections {
            try result.multiply(by: try rows(inner, on: item, index: index))
            try charge(result)
        }
        guard !selection.union.isEmpty else { return result }
        var union = ViewRows()
        for branch in selection.union {
            try union.append(try rows(branch, on: item, index: index))
        }
        try result.multiply(by: union)
        try charge(result)
        return result
    }

    /// A large product may be discarded later, so the limit of cells does not bound the work.
    private mutating func charge(_ rows: ViewRows) throws(ViewError) {
        do { try evaluator.budget.charge(1 + (rows.count + rows.cells.count) / 8) } catch {
            throw ViewError(at: "", error)
        }
    }
}

extension ViewDefinition.Column {
    /// In the row that `forEachOrNull` gives for an empty collection.
    fileprivate var valueInNullRow: JSONValue {
        if path.steps.count == 1, case .variable(.rowIndex) = path.steps[0] { 0 } else { .null }
    }

    fileprivate func value(_ items: FHIRPathCollection, _ view: ViewEnvironment) throws(ViewError)
        -> JSONValue
    {
        guard isCollection else {
            guard items.count <= 1 else {
                throw ViewError(
                    at: path.location,
                    "the column \(name) has \(items.count) values; use forEach, first() or \"collection\": true"
                )
            }
            guard let item = items.first else { return .null }
            return try checked(item, view)
        }
        var values: [JSONValue] = []
        for item in items { values.append(try checked(item, view)) }
        return .array(values)
    }

    private func checked(_ item: FHIRPathValue, _ view: ViewEnvironment) throws(ViewError)
        -> JSONValue
    {
        let json = item.json
        // A primitive that has only extensions.
        if case .null = json { return json }
        guard let type else {
            if json.kind != nil { return json }
            throw ViewError(
                at: path.location,
                "the column \(name) has a \(item.typeName); select a primitive, or state the column's type"
            )
        }
        func isValue(of primitive: PrimitiveType) -> Bool {
            guard primitive.jsonKind == json.kind else { return false }
            switch json {
            case .string(let text), .number(let text):
                return isLong ? Int64(text) != nil : view.isValid(text, primitive)
            default: return true
            }
        }
        let fits: Bool =
            type.primitive.map(isValue)
            ?? item.node?.type.isSubtype(of: type) ?? (item.systemType?.name == type.name)
        guard fits else {
            throw ViewError(
                at: path.location,
                "the column \(name) has the type \(type.name)\(isLong ? "64" : ""), but its value, a \(item.typeName), is not valid for that type"
            )
        }
        return json
    }
}
