import JSON
import Testing

@Suite struct CompactJSONTests {
    private func members(_ text: String) -> [String]? {
        let bytes = Array(text.utf8)
        return CompactJSON.members(of: bytes, in: bytes.indices)?.map {
            String(decoding: bytes[$0.name] + [0x3D] + bytes[$0.value], as: UTF8.self)
        }
    }

    @Test func onlyTheOutermostMembersAreListed() {
        #expect(members("{}") == [])
        #expect(
            members(#"{"a":{"a":[{"b":-1.5e+3}]},"é":"\"\n","b":null}"#) == [
                #"a={"a":[{"b":-1.5e+3}]}"#, #"é="\"\n""#, "b=null",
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
            let found = CompactJSON.members(of: bytes, in: bytes.indices)
            let expected = parsed?.serialized() == bytes ? parsed?.object?.members : nil
            #expect(
                found?.map { Array(bytes[$0.value]) } == expected?.map { $0.value.serialized() },
                "seed \(seed)")
            if found != nil { accepted += 1 }
        }
        #expect(accepted > 100)
    }
}
