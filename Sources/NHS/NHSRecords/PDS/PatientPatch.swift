import FHIRPath
import JSON

/// The body of a PDS update: a JSON Patch in which each change to a list item must name that item.
package struct PatientPatch: Sendable {
    package static let operationsMax = 100

    private struct Operation: Sendable {
        var op: String
        var path: String
        /// The path's segments. No field of a patient needs an escape.
        var steps: [String]
        var value: JSONValue?
        var patch: JSONPatch
    }

    private static let singleFields = [
        "gender", "birthDate", "deceasedDateTime", "multipleBirthInteger", "managingOrganization",
    ]
    private static let readOnlyFields = ["resourceType", "id", "identifier", "meta"]

    private var operations: [Operation] = []

    package init(_ body: JSONValue) throws(ServiceError) {
        guard let items = body["patches"]?.array, !items.isEmpty else {
            throw Self.invalid("the body must be an object with a list of operations in 'patches'")
        }
        let operation = Shape.object([
            "op": .code(["add", "replace", "remove", "test"]), "path": .any, "value": .any,
        ])
        try Shape.object(["patches": .list(.any, 1...Self.operationsMax)]).check(body, at: "")
        for (index, item) in items.enumerated() {
            guard let op = item["op"]?.string, let path = item["path"]?.string else {
                throw Self.invalid(
                    "patch \(index) needs a path, and the op add, replace, remove or test")
            }
            try operation.check(item, at: "patches/\(index)")
            guard (op == "remove") == (item["value"] == nil) else {
                throw Self.invalid(
                    "patch \(index) " + (op == "remove" ? "must have no value" : "needs a value"))
            }
            let patch: JSONPatch
            do { patch = try JSONPatch([item]) } catch { throw Self.invalid(index, error) }
            let steps = path.split(separator: "/", omittingEmptySubsequences: false).dropFirst()
            operations.append(
                Operation(
                    op: op, path: path, steps: steps.map(String.init), value: item["value"],
                    patch: patch))
        }
    }

    /// Applies the operations to a patient as PDS shows it. It does not check the new values.
    ///
    /// - Returns: the result, and the paths (`name/ID`) of the items that were added or replaced as a whole.
    func applied(to view: JSONValue, _ context: UpdateContext) throws(ServiceError) -> (
        patient: JSONValue, whole: Set<String>
    ) {
        var patient = view
        for list in PatientList.allCases where patient[list.rawValue] == nil {
            patient = patient.with(list.rawValue, [])
        }
        var whole: Set<String> = []
        for (index, operation) in operations.enumerated() {
            let list = operation.steps.first.flatMap(PatientList.init)
            if operation.op != "test" {
                try checkField(operation)
                if let list { try checkItem(index, of: list, in: patient) }
                if context.isByPatient { try checkAllowedForPatient(operation, list, in: patient) }
            }
            do { patient = try operation.patch.applied(to: patient) } catch {
                throw Self.invalid(index, error)
            }
            guard let list, operation.steps.count == 2, ["add", "replace"].contains(operation.op)
            else { continue }
            var items = patient.items(list.rawValue)
            let at = Int(operation.steps[1]) ?? items.count - 1
            if operation.op == "add", list != .extension {
                items[at] = items[at].withID(context.newID())
                patient = patient.with(list.rawValue, .array(items))
            }
            whole.insert("\(list.rawValue)/\(items[at][list.key]?.string ?? "")")
        }
        return (patient, whole)
    }

    private func checkField(_ operation: Operation) throws(ServiceError) {
        guard let field = operation.steps.first, !Self.readOnlyFields.contains(field) else {
            throw Self.invalid("\(quoted(operation.path)) cannot be updated")
        }
        guard Self.singleFields.contains(field) || PatientList(rawValue: field) != nil else {
            throw ServiceError(.additionalProperties, "A patient has no field \(quoted(field))")
        }
    }

    /// The rules that keep a client from changing the wrong item.
    private func checkItem(_ index: Int, of list: PatientList, in patient: JSONValue)
        throws(ServiceError)
    {
        let operation = operations[index]
        let (steps, field, key) = (operation.steps, list.rawValue, list.key)
        if steps.count == 1 || steps.count == 2 && operation.op == "add" {
            guard operation.op == "add", steps.last == "-" else {
                throw Self.invalid("add an item at /\(field)/-, and change one at its index")
            }
            guard operation.value?.object != nil, operation.value?["id"] == nil else {
                throw Self.invalid("a new item of \(field) must be an object without an id")
            }
            return
        }
        guard let item = Self.item(steps[1], of: patient.items(field)) else {
            throw Self.invalid("\(quoted(operation.path)) does not exist")
        }
        let itemPath = "/\(field)/\(steps[1])"
        if steps.count == 2 { return try checkWhole(index, item, key: key) }
        if list == .extension, steps.count == 4, steps[2] == "extension" {
            guard operation.op != "add" else { return }
            guard let part = Self.item(steps[3], of: item.items("extension")) else {
                throw Self.invalid("\(quoted(operation.path)) does not exist")
            }
            return try checkWhole(index, part, key: key)
        }
        let isOptionalNamePart = list == .name && ["given", "prefix", "suffix"].contains(steps[2])
        guard operation.op != "remove" || isOptionalNamePart else {
            throw Self.invalid("only a whole item can be removed; replace \(itemPath) instead")
        }
        let naming = steps[2] == key ? [operation] : operations
        guard naming.contains(where: { $0.path == "\(itemPath)/\(key)" && $0.value == item[key] })
        else {
            throw Self.invalid(
                "a change within \(itemPath) needs a patch that gives its present \(key)")
        }
    }

    private func checkWhole(_ index: Int, _ item: JSONValue, key: String) throws(ServiceError) {
        let operation = operations[index]
        if operation.op == "replace" {
            guard operation.value?[key] == item[key] else {
                throw Self.invalid(
                    "the value for \(operation.path) must have the present item's \(key)")
            }
        } else {
            guard index > 0, operations[index - 1].op == "test",
                [operation.path, "\(operation.path)/\(key)"].contains(operations[index - 1].path)
            else {
                throw Self.invalid(
                    "the removal of \(operation.path) must directly follow a test of it or its \(key)"
                )
            }
        }
    }

    private func checkAllowedForPatient(
        _ operation: Operation, _ list: PatientList?, in patient: JSONValue
    )
        throws(ServiceError)
    {
        if list == .address || list == .contact { return }
        let present = list.flatMap { Self.item(operation.steps[1], of: patient.items($0.rawValue)) }
        let urls =
            PatientShapes.pharmacies + [PatientShapes.communication, PatientShapes.birthPlace]
        let item = present ?? operation.value
        let isAllowed =
            switch list {
            case .telecom:
                item?["system"] == "email" || item?["system"] == "phone" && item?["use"] == "mobile"
            case .extension: item?["url"]?.string.map(urls.contains) == true
            default: false
            }
        guard isAllowed else {
            throw Self.invalid("patient access cannot update \(quoted(operation.path))")
        }
        guard operation.steps.count == 2 else {
            throw Self.invalid(
                "patient access must send the whole item for \(quoted(operation.path))")
        }
    }

    private static func item(_ step: String, of items: [JSONValue]) -> JSONValue? {
        Int(step).flatMap { items.indices.contains($0) && String($0) == step ? items[$0] : nil }
    }

    private static func invalid(_ index: Int, _ error: PatchError) -> ServiceError {
        invalid("patch \(index): \(error.message.trimmingPrefix("operation 0: "))")
    }

    static func invalid(_ cause: String) -> ServiceError {
        ServiceError(.invalidUpdate, "Invalid update with error - \(cause)")
    }
}
