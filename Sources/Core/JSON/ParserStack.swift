/// Holds the items of the arrays or objects that a parser has open, so that each is allocated once, at its final size.
struct ParserStack<Element>: ~Copyable {
    private var base: UnsafeMutablePointer<Element>?
    private var capacity: Int = 0
    private(set) var count: Int = 0

    init() {}

    init(capacity: Int) {
        base = .allocate(capacity: capacity)
        self.capacity = capacity
    }

    deinit {
        base?.deinitialize(count: count)
        base?.deallocate()
    }

    /// The result is valid until the stack changes.
    @inline(__always)
    func items(from first: Int) -> UnsafeBufferPointer<Element> {
        UnsafeBufferPointer(start: base?.advanced(by: first), count: count &- first)
    }

    @inline(__always)
    mutating func push(_ element: consuming Element) {
        if count == capacity { grow() }
        (base.unsafelyUnwrapped + count).initialize(to: element)
        count &+= 1
    }

    @inline(__always)
    mutating func update(at index: Int, _ change: (inout Element) -> Void) {
        assert(index >= 0 && index < count)
        change(&base.unsafelyUnwrapped[index])
    }

    /// Removes and returns the items from an index on. There must be at least one.
    @inline(__always)
    mutating func pop(from first: Int) -> [Element] {
        let (source, taken) = (base.unsafelyUnwrapped + first, count - first)
        count = first
        // `Array(unsafeUninitializedCapacity:)` is not specialised, and costs more than these appends.
        var items: [Element] = []
        items.reserveCapacity(taken)
        for index in 0..<taken { items.append((source + index).move()) }
        return items
    }

    @inline(never)
    private mutating func grow() {
        capacity = max(24, 2 * capacity)
        let larger: UnsafeMutablePointer<Element> = .allocate(capacity: capacity)
        if let base {
            larger.moveInitialize(from: base, count: count)
            base.deallocate()
        }
        base = larger
    }
}
