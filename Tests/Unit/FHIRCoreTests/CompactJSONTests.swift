import JSON
import Testing

@Suite struct CompactJSONTests {
    private func members(_ text: String) -> [String]? {
        CompactJSON(Array(text.utf8))?.read { object in
            object.map { String(decoding: $0.memberBytes, as: UTF8.self) }
        }
    }

    /// Whether the index leads to the same values as the tree, at every depth.
    private func agrees(_ indexed: CompactJSON.Value, _ tree: JSONValue) -> Bool {
        let inner: [CompactJSON.Value] = Array(indexed)
        guard Array(indexed.bytes) == tree.serialized(), indexed.parsed == tree,
            indexed.isObject == (tree.object != nil), indexed.isArray == (tree.array != nil),
            indexed.isString == (tree.string != nil),
            inner.elementsEqual(tree.array ?? tree.object?.members.map(\.value) ?? [], by: agrees)
        else { return false }
        return Self.names.allSatisfy {
            indexed[$0]?.parsed == tree[$0] && indexed.isString($0) == (tree == .string($0))
        }
    }

    /// Some share their first word or their length.
    private static let names: [String] = [
        "", "a", "b", "é", "abcdefg", "abcdefgh", "abcdefghi", "abcdefghj", "abcdefghijklmno",
        "abcdefghijklmnop", "abcdefghijklmnoq", "abcdefgé",
    ]

    /// Its objects may have duplicate names.
    private func text(depth: Int, isObject: Bool = false, _ generator: inout SplitMix) -> String {
        func name() -> String { "\"\(Self.names.randomElement(using: &generator)!)\"" }
        let count = Int.random(in: 0...4, using: &generator)
        switch isObject ? 3 : Int.random(in: 0..<(depth == 0 ? 2 : 4), using: &generator) {
        case 0: return name()
        case 1: return ["0", "-1.5E2", "true", "null", #""\\\"""#][count]
        case 2:
            let items: [String] = (0..<count).map { _ in text(depth: depth - 1, &generator) }
            return "[\(items.joined(separator: ","))]"
        default:
            let members: [String] = (0..<count).map { _ in
                name() + ":" + text(depth: depth - 1, &generator)
            }
            return "{\(members.joined(separator: ","))}"
        }
    }

    @Test(arguments: [1, 2] as [UInt64]) func theIndexAgreesWithTheTree(seed: UInt64) {
        var (generator, accepted) = (SplitMix(state: seed), 0)
        for _ in 0..<1_000 {
            let written: String = text(depth: 3, isObject: true, &generator)
            let bytes = Array(written.utf8)
            let (tree, indexed) = (try? JSONParser.parse(bytes), CompactJSON(bytes))
            #expect((tree == nil) == (indexed == nil), "\(written)")
            guard let tree, let indexed else { continue }
            #expect(indexed.read { agrees($0, tree) }, "\(written)")
            accepted += 1
        }
        #expect((300..<950).contains(accepted))
    }

    @Test func onlyTheOutermostMembersAreListed() {
        #expect(members("{}") == [])
        #expect(
            members(#"{"a":{"a":[{"b":-1.5e+3}]},"é":"\"\n","b":null}"#) == [
                #""a":{"a":[{"b":-1.5e+3}]}"#, #""é":"\"\n""#, #""b":null"#,
            ])
    }

    @Test(arguments: [("[", "]"), (#"{"a":"#, "}")])
    func depthIsBoundedAsInTheParser(open: String, close: String) {
        func nested(_ depth: Int) -> String {
            #"{"a":"# + String(repeating: open, count: depth - 1) + "0"
                + String(repeating: close, count: depth - 1) + "}"
        }
        #expect(members(nested(JSONParser.depthMax)) != nil)
        #expect(members(nested(JSONParser.depthMax + 1)) == nil)
    }

    @Test func itAcceptsTheTextsThatTheWriterWouldRepeat() {
        let seed = UInt64.random(in: 0 ... .max)
        var generator = SplitMix(state: seed)
        let text = #"{"a":[1.50,-0,1e+9,"é\n\\",[],{}],"b":{"a":null,"b":true},"e":"","f":false}"#
        let alphabet = Array(#"{}[]:," \/01eE+-.tfnabé"#.utf8) + [0x00, 0x1F, 0x80, 0xFF]
        var accepted = 0
        for _ in 0..<20_000 {
            var bytes = Array(text.utf8)
            for _ in 0..<Int.random(in: 1...3, using: &generator) {
                let at = Int.random(in: 0..<bytes.count, using: &generator)
                switch Int.random(in: 0..<3, using: &generator) {
                case 0: bytes[at] = alphabet.randomElement(using: &generator)!
                case 1: bytes.remove(at: at)
                default: bytes.insert(alphabet.randomElement(using: &generator)!, at: at)
                }
            }
            let parsed = try? JSONParser.parse(bytes)
            let found = CompactJSON(bytes)
            let expected = parsed?.serialized() == bytes ? parsed?.object?.members : nil
            #expect(
                found?.read { $0.map { Array(bytes[$0.range]) } }
                    == expected?.map { $0.value.serialized() },
                "seed \(seed)")
            if found != nil { accepted += 1 }
        }
        #expect(accepted > 100)
    }
}
