/// libFuzzer's entry point. Built only by `Cluster/run fuzz --target fhir`.
///
/// The first byte selects the target, in the order of `SEEDS` in Tests/Fuzz/fuzz_fhir.py.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    let input = UnsafeBufferPointer(start: data, count: count)
    let bytes = Array(input.dropFirst())
    do {
        switch (input.first ?? 0) % 10 {
        case 0: _ = try FHIRPathFuzzer.run(bytes)
        case 1: precondition(fuzzValidator(bytes), "A property of the validator does not hold")
        case 2: precondition(fuzzFHIRXML(bytes), "A property of FHIR XML does not hold")
        case 3: precondition(fuzzPatch(bytes), "A property of patches does not hold")
        case 4: precondition(fuzzXMLReader(bytes), "A property of the XML reader does not hold")
        case 5: _ = try SearchFuzzer.run(bytes)
        case 6: precondition(fuzzScopes(bytes), "A property of SMART scopes does not hold")
        case 8: _ = try ViewFuzzer.run(bytes)
        case 9: precondition(fuzzLanguages(bytes) != nil, "A property of ECL or expressions fails")
        default:
            if let property = fuzzNHS(bytes).broken { fatalError("Not true: \(property)") }
            if let property = fuzzEPS(bytes).broken { fatalError("Not true: \(property)") }
            if let property = fuzzSCR(bytes).broken { fatalError("Not true: \(property)") }
        }
    } catch {
        fatalError("\(error)")
    }
    return 0
}
