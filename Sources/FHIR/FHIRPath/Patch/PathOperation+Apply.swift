import FHIRSchema
import JSON

extension PathOperation {
    func applied(to resource: JSONValue, stepLimit: Int) throws(PatchError) -> JSONValue {
        guard let root = FHIRNode(resource: resource) else {
            throw PatchError(.notApplicable, "the target is not a resource of a known type")
        }
        let nodes = try select(in: root, stepLimit: stepLimit)
        switch action {
        case .add(let name, let value):
            let node = try single(nodes)
            if let property = node.property, node.type.kind == .primitive, !property.isExtensible {
                throw failure("selects an element that cannot have children")
            }
            var children = node.members
            // The other operations pay for the list that they copy when the path selects it.
            let width = children.members.reduce(0) { $0 + ($1.value.array?.count ?? 1) }
            guard width <= stepLimit else {
                throw failure("has too many children for a patch this long; split it", .tooCostly)
            }
            try value.add(named: name, to: &children, of: node.type, depth: node.jsonDepth)
            return node.resource(withMembers: children)
        case .insert(let value, let index):
            var list = try wholeList(nodes)
            try check(index: index, named: "index", atMost: list.items.count)
            let (_, item) = try value.item(for: [list.property], depth: list.owner.jsonDepth)
            list.items.insert(item, at: index)
            return list.resource()
        case .move(let source, let destination):
            var list = try wholeList(nodes)
            try check(index: source, named: "source", atMost: list.items.count - 1)
            try check(index: destination, named: "destination", atMost: list.items.count - 1)
            list.items.insert(list.items.remove(at: source), at: destination)
            return list.resource()
        case .delete where nodes.isEmpty:
            // Deleting an absent element succeeds, but a misspelled path must not look as if it did.
            do { try path.check(against: root.type) } catch {
                throw failure("is invalid: \(error)")
            }
            return resource
        case .delete:
            let node = try single(nodes)
            var list = try siblings(of: node)
            list.items.remove(at: node.index ?? 0)
            return list.resource()
        case .replace(let value):
            let node = try single(nodes)
            var list = try siblings(of: node)
            let (property, item) = try value.item(
                for: list.property.element.properties, depth: list.owner.jsonDepth)
            list.items[node.index ?? 0] = item
            return list.resource(as: property)
        }
    }

    private func select(in root: FHIRNode, stepLimit: Int) throws(PatchError) -> [FHIRNode] {
        var leavesResource = false
        var environment = FHIRPathEnvironment()
        environment.stepLimit = stepLimit
        environment.resolve = { _ in
            leavesResource = true
            return nil
        }
        let items: FHIRPathCollection
        do { items = try path.evaluate(on: root, in: environment) } catch {
            throw failure("failed: \(error)", error.kind == .limit ? .tooCostly : .notApplicable)
        }
        if leavesResource { throw failure("resolves a reference to another resource") }
        let nodes = items.compactMap(\.node)
        guard nodes.count == items.count, nodes.allSatisfy({ $0.lineage.first === root }) else {
            throw failure("yields a computed value, not an element of the resource")
        }
        return nodes
    }

    private func single(_ nodes: [FHIRNode]) throws(PatchError) -> FHIRNode {
        guard nodes.count == 1 else {
            throw failure("must select one element, but selects \(nodes.count)")
        }
        let node = nodes[0]
        // Otherwise an edit would overwrite the invalid data without the client naming it.
        if case .add = action, node.type.kind != .primitive, node.json.object == nil {
            throw failure("selects an element that is not stored as an object")
        }
        return node
    }

    private func siblings(of node: FHIRNode) throws(PatchError) -> ElementList {
        guard let list = ElementList(around: node) else {
            throw failure("selects the resource itself")
        }
        return list
    }

    /// An index is ambiguous unless the path selects all items of one list, in their order.
    private func wholeList(_ nodes: [FHIRNode]) throws(PatchError) -> ElementList {
        guard let first = nodes.first else {
            throw failure("selects nothing; use add to start a list")
        }
        let list = try siblings(of: first)
        let element = list.property.element
        guard element.isRepeating else { throw failure("selects an element that cannot repeat") }
        let isWhole = nodes.enumerated().allSatisfy { index, node in
            node.index ?? 0 == index && node.property?.element === element
                && (node.parent === list.owner || node.parent?.location == list.owner.location)
        }
        guard isWhole, nodes.count == list.items.count else {
            throw failure("must select all items of one list")
        }
        return list
    }

    private func check(index: Int, named name: String, atMost limit: Int) throws(PatchError) {
        guard index <= limit else {
            throw PatchError(
                .notApplicable,
                "'\(name)' is \(index), but must be at most \(limit) for \(quoted(path.text))")
        }
    }

    private func failure(_ cause: String, _ kind: PatchError.Kind = .notApplicable) -> PatchError {
        PatchError(kind, "the path \(quoted(path.text)) \(cause)")
    }
}
