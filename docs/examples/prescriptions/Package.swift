// swift-tools-version: 6.2

import PackageDescription

// git.example.org is a placeholder. Write your repository's URL here, or set SPINE_PACKAGE_URL.
let spine =
    Context.environment["SPINE_PACKAGE_URL"] ?? "https://git.example.org/spine-record-store.git"
let client = Target.Dependency.product(name: "SpineClient", package: "spine-record-store")

let package = Package(
    name: "prescriptions",
    dependencies: [
        .package(url: spine, branch: "main"),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
    ],
    targets: [
        .target(name: "PrescriptionKit", dependencies: [client]),
        .executableTarget(
            name: "prescriptions",
            dependencies: [
                "PrescriptionKit", client,
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ]),
        .testTarget(
            name: "PrescriptionKitTests",
            dependencies: [
                "PrescriptionKit", client,
                .product(name: "SpineTesting", package: "spine-record-store"),
            ]),
    ]
)
