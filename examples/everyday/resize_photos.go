// Makes a small copy of each JPEG or PNG photo in the folder "photos". The argument is the new width.
//
//	quorate run resize_photos.go 160 --dir photos --out results
//
// Without that folder, the program paints three photos first.
package main

import (
	"bytes"
	"fmt"
	"image"
	"image/color"
	"image/jpeg"
	"image/png"
	"log"
	"os"
	"strconv"
)

func main() {
	log.SetFlags(0)
	width := 160
	if len(os.Args) > 1 {
		if width, _ = strconv.Atoi(os.Args[1]); width < 1 {
			log.Fatal("the width must be a whole number above 0")
		}
	}
	if os.Mkdir("photos", 0o755) == nil {
		for number := 1; number <= 3; number++ {
			save(fmt.Sprintf("photos/sunset-%d.jpg", number), "jpeg", sunset(number))
		}
	}
	entries, err := os.ReadDir("photos")
	check(err)
	check(os.MkdirAll("small", 0o755))
	for _, entry := range entries {
		photo, format, err := load("photos/" + entry.Name())
		if err != nil {
			log.Printf("%s is left out: %v", entry.Name(), err)
			continue
		}
		small := resized(photo, width)
		save("small/"+entry.Name(), format, small)
		from, to := photo.Bounds(), small.Bounds()
		fmt.Printf("%s: %dx%d to %dx%d\n", entry.Name(), from.Dx(), from.Dy(), to.Dx(), to.Dy())
	}
}

// Each new pixel is the mean of the old pixels that it covers.
func resized(photo image.Image, width int) image.Image {
	w, h := photo.Bounds().Dx(), photo.Bounds().Dy()
	width = min(width, w)
	height := max(1, h*width/w)
	small := image.NewRGBA(image.Rect(0, 0, width, height))
	for y := 0; y < height; y++ {
		for x := 0; x < width; x++ {
			small.Set(x, y, mean(photo, image.Rect(x*w/width, y*h/height, (x+1)*w/width, (y+1)*h/height)))
		}
	}
	return small
}

func mean(photo image.Image, area image.Rectangle) color.Color {
	var red, green, blue, alpha int
	for y := area.Min.Y; y < area.Max.Y; y++ {
		for x := area.Min.X; x < area.Max.X; x++ {
			r, g, b, a := photo.At(x, y).RGBA()
			red, green, blue, alpha = red+int(r), green+int(g), blue+int(b), alpha+int(a)
		}
	}
	n := area.Dx() * area.Dy()
	return color.RGBA64{R: uint16(red / n), G: uint16(green / n), B: uint16(blue / n), A: uint16(alpha / n)}
}

func sunset(number int) image.Image {
	photo := image.NewRGBA(image.Rect(0, 0, 320, 240))
	for y := 0; y < 240; y++ {
		for x := 0; x < 320; x++ {
			pixel := color.RGBA{R: uint8(y), G: 80, B: uint8(240 - y), A: 255}
			if dx, dy := x-160, y-60*number; dx*dx+dy*dy < 900 {
				pixel = color.RGBA{R: 255, G: 220, B: 90, A: 255}
			}
			photo.SetRGBA(x, y, pixel)
		}
	}
	return photo
}

func load(path string) (image.Image, string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, "", err
	}
	return image.Decode(bytes.NewReader(data))
}

func save(path, format string, photo image.Image) {
	var data bytes.Buffer
	if format == "png" {
		check(png.Encode(&data, photo))
	} else {
		check(jpeg.Encode(&data, photo, nil))
	}
	check(os.WriteFile(path, data.Bytes(), 0o644))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
