import XMLReading

/// The fuzz entry point. For any input, events stay within the depth limit, an accepted document
/// has balanced events, and the event reader and the tree builder agree on the verdict.
func fuzzXMLReader(_ bytes: [UInt8]) -> Bool {
    let limits = XMLLimits(depthMax: 3)
    var depth = 0
    var isInRange = true
    let read: Void? = try? XMLReader.read(bytes, limits: limits) { event, _ in
        if case .start = event { depth += 1 }
        if case .end = event { depth -= 1 }
        isInRange = isInRange && (0...limits.depthMax).contains(depth)
        return true
    }
    let tree = try? XMLTree.parse(bytes, limits: limits)
    return isInRange && (read == nil ? tree == nil : tree != nil && depth == 0)
}
